import type { Adapter, Outcome } from "./adapter.js";
import { enqueue } from "./enqueue.js";
import type { EnqueuedMessage } from "./event.js";
import { install, uninstall } from "./install.js";
import { type Message, checkMessage } from "./message.js";
import { OutboxName } from "./names.js";
import { run } from "./script.js";
import { clear, enqueued } from "./testing.js";

export interface OutboxOptions {
  /** Larger payloads are refused. Default: 1 MiB. */
  maxPayloadBytes?: number | undefined;
}

/**
 * Enqueues messages in the caller's transaction. It holds no connection, and never commits or rolls back.
 *
 * The methods take an adapter, such as `fromPg(client)`, and return a promise. With better-sqlite3, whose transactions
 * are synchronous, they return or throw at once.
 */
export class Outbox {
  private readonly name: OutboxName;
  private readonly maxPayloadBytes: number;

  /** Takes the name that the relay has in `--table`, such as `outbox` or `billing.events`. */
  constructor(name = "outbox", { maxPayloadBytes = 1024 * 1024 }: OutboxOptions = {}) {
    if (!Number.isSafeInteger(maxPayloadBytes) || maxPayloadBytes < 0) {
      throw new RangeError("maxPayloadBytes must be a non-negative integer");
    }
    this.name = new OutboxName(name);
    this.maxPayloadBytes = maxPayloadBytes;
  }

  /**
   * Adds a message to the transaction, and returns its UUID.
   *
   * @throws {InvalidMessage} The message breaks a rule. The transaction is still usable.
   * @throws {DuplicateKey} The idempotency key was already used. The transaction is still usable.
   * @throws {NoTransaction} The message would be committed by itself.
   */
  enqueue<A extends Adapter>(transaction: A, message: Message): Outcome<A, string> {
    return run(transaction, "transaction", () =>
      enqueue(this.name.tableIn(transaction.dialect), checkMessage(message, this.maxPayloadBytes)),
    );
  }

  /** For tests: returns the outbox's messages in order, including those of the adapter's open transaction. */
  enqueued<A extends Adapter>(database: A): Outcome<A, EnqueuedMessage[]> {
    return run(database, "any", () => enqueued(this.name.tableIn(database.dialect)));
  }

  /** For tests: deletes all messages, idempotency keys and inbox entries. */
  clear<A extends Adapter>(database: A): Outcome<A, void> {
    return run(database, "any", () => clear(this.name.tableIn(database.dialect)));
  }

  /**
   * Creates the outbox and its inbox, unless they exist. MySQL commits an open transaction when it does so.
   *
   * @throws {RangeError} The installer cannot support the outbox's name.
   * @throws {PosthasteError} Another table has that name.
   */
  install<A extends Adapter>(database: A): Outcome<A, void> {
    return run(database, "session", () => install(this.name.tableIn(database.dialect)));
  }

  /** Drops the outbox and its inbox. This deletes all messages, including pending ones. */
  uninstall<A extends Adapter>(database: A): Outcome<A, void> {
    return run(database, "session", () => uninstall(this.name.tableIn(database.dialect)));
  }

  /**
   * Whether a table is this outbox, or one of its side tables, partitions or branches.
   *
   * A schema tool must ignore these tables. Schemas are compared only if both the table and the outbox name one.
   */
  ownsTable(table: string, schema?: string | null): boolean {
    return this.name.tables.some((own) => (!schema || own.schema === null || own.schema === schema) && own.owns(table));
  }
}
