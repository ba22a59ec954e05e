// The interface that each driver's adapter implements. No adapter imports its driver.
//
// The application's handle can be a proxy that stands for another transaction in each request. An adapter therefore
// reads the handle at each call, and never uses it as a key or in a driver's callback.

import { NoTransaction, PosthasteError } from "./errors.js";

export type Dialect = "postgres" | "mysql" | "sqlite";

export interface Statement {
  /** The SQL, with `?` for each value. It contains no other `?`. */
  sql: string;
  values: (string | number | Buffer | null)[];
  returnsRows: boolean;
  /** Whether it must run even if an earlier statement of its call has failed. */
  isCleanup?: boolean;
}

export interface Result {
  /** Each row is an array, or an object with the columns in order. */
  rows: readonly unknown[];
  /** The number of changed rows. Only MySQL needs it, because the other databases have RETURNING. */
  affected?: number;
}

/** The result of each statement. The statements after a failed one may have run too. */
export type Results = PromiseSettledResult<Result>[];

/** Lets a writing statement check that the caller's transaction is still open when the database runs it. */
export interface Guard {
  /** The statements that must directly precede it. Their results are ignored. */
  probes: Statement[];
  /** An SQL condition that is false outside the transaction. */
  condition: string;
  values: Statement["values"];
  /** On MySQL, the condition of a statement that must directly follow a successful INSERT. */
  afterInsert?: string;
  /** On PostgreSQL, receives the start time of the transaction in which the statement ran. */
  remember?(start: string): void;
}

interface BaseAdapter {
  readonly dialect: Dialect;
  /** Tells the user how to get a transaction with this driver. */
  readonly advice: string;
  /** Returns `false` if the driver knows that a statement would commit by itself. */
  inTransaction(): boolean;
}

/** What `fromBetterSqlite3` returns. Calls on it finish before they return. Its members are not a stable interface. */
export interface SyncAdapter extends BaseAdapter {
  executeSync(statement: Statement): Result;
}

/** What `fromPg` and most other adapters return. Its members are not a stable interface. */
export interface AsyncAdapter extends BaseAdapter {
  execute(statement: Statement): Promise<Result>;
  /** Runs a call's statements in order, and before those of any later call. */
  executeAll?(statements: Statement[]): Promise<Results>;
  /** Returns nothing if the driver itself refuses a statement after the transaction's end. */
  guard?(): Guard | undefined;
  /** Runs the callback on one connection, even if the adapter has a pool. The scripts keep state in their session. */
  pin?<T>(use: (adapter: AsyncAdapter) => Promise<T>): Promise<T>;
}

export type Adapter = SyncAdapter | AsyncAdapter;

/** A promise of `T`, or `T` itself for a synchronous adapter. */
export type Outcome<A extends Adapter, T> = A extends SyncAdapter ? T : Promise<T>;

const DIALECTS = new Map<unknown, Dialect>([
  ["postgres", "postgres"],
  ["postgresql", "postgres"],
  ["mysql", "mysql"],
  ["mariadb", "mysql"],
  ["sqlite", "sqlite"],
  ["sqlite3", "sqlite"],
  ["better-sqlite3", "sqlite"],
]);

export function dialectNamed(name: string | undefined): Dialect {
  const dialect = DIALECTS.get(name);
  if (dialect === undefined) {
    throw new PosthasteError(`the database is ${name}, but Posthaste needs PostgreSQL, MySQL, MariaDB or SQLite`);
  }
  return dialect;
}

export function hasMethod(value: unknown, name: string): boolean {
  return typeof (value as Record<string, unknown> | null | undefined)?.[name] === "function";
}

export function requireAdapter(adapter: Adapter): void {
  if (!hasMethod(adapter, "inTransaction")) {
    throw new TypeError("pass the transaction through its adapter, as in fromPg(client) or fromPrisma(tx)");
  }
}

export function requireTransaction(adapter: Adapter): void {
  if (!adapter.inTransaction()) {
    throw new NoTransaction(`outside a transaction, the statement would commit by itself; ${adapter.advice}`);
  }
}

export function withRows(sql: string, values: Statement["values"] = []): Statement {
  return { sql, values, returnsRows: true };
}

export function withoutRows(sql: string, values: Statement["values"] = []): Statement {
  return { sql, values, returnsRows: false };
}

/** The statement's SQL with the database's own placeholders. */
export function nativeSql({ sql }: Statement, dialect: Dialect): string {
  let count = 0;
  return dialect === "postgres" ? sql.replaceAll("?", () => `$${++count}`) : sql;
}

/** Reads what mysql2 returns: rows, a summary of a change, or the rows and the summary of a CALL. */
export function mysqlResult({ sql }: Statement, result: unknown): Result {
  if (!Array.isArray(result)) return { rows: [], affected: Number((result as { affectedRows: unknown }).affectedRows) };
  return { rows: sql.startsWith("CALL") ? result[0] : result };
}
