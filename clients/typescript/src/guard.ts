// The conditions with which a writing statement checks its transaction. docs/adr/clients.md explains them.

import { type Guard, type Result, withRows, withoutRows } from "./adapter.js";
import { NoTransaction } from "./errors.js";
import { textRows } from "./script.js";

export const UNGUARDED: Guard = { probes: [], condition: "TRUE", values: [] };

/** Identifies a transaction on its connection. No setting changes its text. */
export const POSTGRES_START = "encode(timestamptz_send(transaction_timestamp()), 'hex')";

/** A local setting reaches the next statement only in a transaction. */
export const POSTGRES_MARKER: Guard = {
  probes: [withRows("SELECT set_config('posthaste.in_transaction', 'on', true)")],
  condition: "pg_current_xact_id_if_assigned() IS NOT NULL OR current_setting('posthaste.in_transaction', true) = 'on'",
  values: [],
};

const MARIADB_IN_TRANSACTION = "(@@in_transaction OR NOT @@autocommit)";
/** It is false after an error, a COMMIT or a ROLLBACK. */
const HAS_INSERTED = "ROW_COUNT() > 0";

export const MARIADB: Guard = { probes: [], condition: MARIADB_IN_TRANSACTION, afterInsert: HAS_INSERTED, values: [] };

/** MySQL has no such variable, but fails to release a savepoint outside a transaction. Each server runs one comment. */
export const MYSQL_OR_MARIADB: Guard = {
  ...MARIADB,
  probes: [withoutRows("SAVEPOINT posthaste_probe"), withoutRows("RELEASE SAVEPOINT posthaste_probe")],
  condition: `TRUE /*!80000 AND @@error_count = 0 */ /*M! AND ${MARIADB_IN_TRANSACTION} */`,
};

/** For a driver that prepares every statement. MySQL cannot prepare a savepoint. */
export const ONLY_MARIADB: Guard = { probes: [], condition: `TRUE /*M! AND ${MARIADB_IN_TRANSACTION} */`, values: [] };

const startTimes = new WeakMap<object, string>();

/** Takes an object of exactly one PostgreSQL transaction. After its first write, any other transaction is refused. */
export function boundTo(transaction: object, first: Guard): Guard {
  const known = startTimes.get(transaction);
  if (known !== undefined) return { probes: [], condition: `${POSTGRES_START} = ?::text`, values: [known] };
  return { ...first, remember: (start) => startTimes.set(transaction, startTimes.get(transaction) ?? start) };
}

/**
 * Reads a PostgreSQL statement that selects a value and `POSTGRES_START`, or no row if its guard fails.
 * It must not raise an error, which could abort the connection's next transaction.
 */
export function guardedValue(result: Result, guard: Guard): string | null | undefined {
  const [row] = textRows(result);
  if (row === undefined) throw transactionEnded();

  const [value, start] = row;
  if (start) guard.remember?.(start);
  return value;
}

/** An expression that is true, or overflows if the condition is false. Even INSERT IGNORE reports that error. */
export function assertion(dialect: "mysql" | "sqlite", condition: string): string {
  if (condition === UNGUARDED.condition) return condition;
  return dialect === "mysql" ? `~0 + (NOT (${condition})) > 0` : `abs(-9223372036854775807 - (NOT (${condition}))) > 0`;
}

export function transactionEnded(): NoTransaction {
  return new NoTransaction(
    "the transaction had ended when the statement ran; await every call before it commits or rolls back",
  );
}
