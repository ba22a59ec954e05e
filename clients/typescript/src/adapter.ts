// The interface that each driver's adapter implements. No adapter imports its driver.

import { PosthasteError } from "./errors.js";

export type Dialect = "postgres" | "mysql" | "sqlite";

export interface Statement {
  /** The SQL, with `?` for each value. It contains no other `?`. */
  sql: string;
  values: (string | number | Buffer | null)[];
  returnsRows: boolean;
}

export interface Result {
  /** Each row is an array, or an object with the columns in order. */
  rows: readonly unknown[];
  /** The number of changed rows. Only MySQL needs it, because the other databases have RETURNING. */
  affected?: number;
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
