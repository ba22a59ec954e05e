import type { Adapter, Outcome } from "./adapter.js";
import type { EnqueuedMessage } from "./event.js";
import { checkId } from "./ids.js";
import { install, uninstall } from "./install.js";
import { type Message, checkMessage, checkMessages } from "./message.js";
import { OutboxName } from "./names.js";
import * as mysql from "./producer/mysql.js";
import * as postgres from "./producer/postgres.js";
import * as sqlite from "./producer/sqlite.js";
import { run } from "./script.js";
import { clear, enqueued } from "./testing.js";
import { write } from "./write.js";

const PRODUCERS = { postgres, mysql, sqlite };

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
    return write(transaction, (guard) => {
      const table = this.name.tableIn(transaction.dialect);
      return PRODUCERS[table.dialect].enqueue(table, checkMessage(message, this.maxPayloadBytes), guard);
    });
  }

  /**
   * Adds messages in order with few statements, and returns their UUIDs. All are validated before the first is sent.
   *
   * @throws {InvalidMessage} A message breaks a rule. Nothing was enqueued, and the transaction is still usable.
   * @throws {DuplicateKey} A key was already used. Roll back, because a part of the batch may have been written.
   * @throws {NoTransaction} The messages would be committed by themselves.
   */
  enqueueAll<A extends Adapter>(transaction: A, messages: Iterable<Message>): Outcome<A, string[]> {
    return write(transaction, (guard) => {
      const table = this.name.tableIn(transaction.dialect);
      return PRODUCERS[table.dialect].enqueueAll(table, checkMessages(messages, this.maxPayloadBytes), guard);
    });
  }

  /**
   * Deletes a scheduled message in the transaction, and returns whether it did. It needs the withdrawer's grants.
   *
   * The message must be pending and not yet due, and have no attempt or error. Its idempotency key stays used. If it
   * falls due before the commit, it may still be sent.
   *
   * @throws {InvalidMessage} The id is not a UUID.
   * @throws {NoTransaction} The deletion would be committed by itself.
   */
  withdraw<A extends Adapter>(transaction: A, id: string): Outcome<A, boolean> {
    return write(transaction, (guard) => {
      const table = this.name.tableIn(transaction.dialect);
      return PRODUCERS[table.dialect].withdraw(table, checkId(id), guard);
    });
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
   * A new outbox gets the search indexes and the history. An existing one does not.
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
