import type { Adapter, Outcome } from "./adapter.js";
import { PosthasteError } from "./errors.js";
import type { WebhookEvent } from "./event.js";
import { type Id, checkKey, checkName } from "./fields.js";
import { OutboxName, type Table } from "./names.js";
import { type Script, asHex, change, query, run } from "./script.js";

/** Records the messages that a consumer has handled. It takes the same adapters as `Outbox`. */
export class Inbox {
  private readonly name: OutboxName;

  /** Takes the name of the outbox in the consumer's database. The inbox is the table `<name>_inbox`. */
  constructor(name = "outbox") {
    this.name = new OutboxName(name);
  }

  /**
   * Records an event or a message id for a consumer, and returns whether it is new.
   *
   * Apply the event in the same transaction. If another open transaction has recorded it, the call waits for that.
   *
   * @throws {InvalidMessage} The consumer's name or the id is empty or too long.
   * @throws {NoTransaction} The entry would be committed by itself.
   */
  firstTime<A extends Adapter>(transaction: A, consumer: string, event: WebhookEvent | Id): Outcome<A, boolean> {
    return run(transaction, "transaction", () =>
      record(this.name.tableIn(transaction.dialect), checkEntry(consumer, event)),
    );
  }
}

type Entry = [consumer: string, messageId: string];

function checkEntry(consumer: string, event: WebhookEvent | Id): Entry {
  checkName("consumer", consumer);
  const { id, outbox } = typeof event === "object" && event !== null ? event : { id: event, outbox: null };

  // An id is unique only within its outbox.
  const scoped = outbox ? `${consumer}/${outbox}` : consumer;
  return [checkKey("consumer, with the name of the outbox,", scoped), checkKey("message id", id)];
}

/** Both statements need only the INSERT privilege, and a conflict leaves the transaction usable. */
function* record(table: Table, entry: Entry): Script<boolean> {
  const target = `${table.sql("inbox")} (consumer, message_id)`;
  if (table.dialect !== "mysql") {
    const rows = yield* query(`INSERT INTO ${target} VALUES (?, ?) ON CONFLICT DO NOTHING RETURNING 1`, entry);
    return rows.length > 0;
  }

  // IGNORE would also truncate a value, but the lengths have been checked.
  const affected = yield* change(`INSERT IGNORE INTO ${target} VALUES (UNHEX(?), UNHEX(?))`, entry.map(asHex));
  if (affected !== 0 && affected !== 1) {
    throw new PosthasteError("the driver did not report whether the entry is new; roll the transaction back");
  }
  return affected === 1;
}
