import { type Adapter, type Guard, type Outcome, withoutRows } from "./adapter.js";
import type { WebhookEvent } from "./event.js";
import { type Id, checkKey, checkName } from "./fields.js";
import { UNGUARDED, assertion } from "./guard.js";
import { OutboxName, type Table } from "./names.js";
import { asHex } from "./script.js";
import { type Write, changeOnPostgres, changeReturning, isChanged, write } from "./write.js";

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
    return write(transaction, (guard) =>
      record(this.name.tableIn(transaction.dialect), checkEntry(consumer, event), guard),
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

/** Each statement needs only the INSERT privilege, and a conflict leaves the transaction usable. */
function record(table: Table, entry: Entry, guard: Guard): Write<boolean> {
  const target = `${table.sql("inbox")} (consumer, message_id)`;
  if (table.dialect === "mysql") {
    // IGNORE would also truncate a value, but the lengths have been checked.
    const consumer = `IF(${assertion("mysql", guard.condition)}, UNHEX(?), NULL)`;
    const statement = withoutRows(`INSERT IGNORE INTO ${target} VALUES (${consumer}, UNHEX(?))`, entry.map(asHex));
    return { statements: [statement], read: (resultOf) => isChanged(resultOf(statement).affected) };
  }

  const insert = (row: string): string => `INSERT INTO ${target} ${row} ON CONFLICT DO NOTHING`;
  if (guard === UNGUARDED) return changeReturning(insert("VALUES (?, ?)"), entry);
  if (table.dialect === "postgres") return changeOnPostgres(insert("SELECT ?::text, ?::text FROM guard"), entry, guard);
  return changeReturning(insert(`SELECT ?, ? WHERE ${assertion("sqlite", guard.condition)}`), entry);
}
