import { types } from "node:util";

import { type Guard, type SyncAdapter, hasMethod } from "../adapter.js";

interface Prepared {
  all(values: unknown[]): unknown[];
  run(values: unknown[]): unknown;
}

export interface BetterSqlite3Database {
  readonly inTransaction: boolean;
  prepare(sql: string): Prepared;
}

/** Preparing the outbox's INSERT takes longer than running it. */
const preparedQueries = new WeakMap<BetterSqlite3Database, Map<string, Prepared>>();
const guardedDatabases = new WeakSet<BetterSqlite3Database>();

/** Adapts a better-sqlite3 database inside `db.transaction()`. Calls on the adapter are synchronous. */
export function fromBetterSqlite3(database: BetterSqlite3Database): SyncAdapter {
  return adaptBetterSqlite3(() => database);
}

export function adaptBetterSqlite3(currentDatabase: () => BetterSqlite3Database): SyncAdapter {
  if (typeof currentDatabase()?.inTransaction !== "boolean") {
    throw new TypeError("fromBetterSqlite3 takes a better-sqlite3 database");
  }

  return {
    dialect: "sqlite",
    advice: "make the call inside db.transaction(), whose function must not be async",
    inTransaction: () => currentDatabase().inTransaction,

    executeSync({ sql, values, returnsRows }) {
      const database = currentDatabase();
      if (returnsRows) return { rows: prepareOnce(database, sql).all(values) };
      database.prepare(sql).run(values);
      return { rows: [] };
    },
  };
}

/** For a library that uses the database asynchronously. SQL has no other way to ask for the transaction's state. */
export function betterSqlite3Guard(given: unknown): Guard | undefined {
  if (!hasMethod(given, "function")) return undefined;

  const database = given as BetterSqlite3Database & { function(name: string, body: () => number): unknown };
  if (!guardedDatabases.has(database)) {
    database.function("posthaste_in_transaction", () => Number(database.inTransaction));
    guardedDatabases.add(database);
  }
  return { probes: [], condition: "posthaste_in_transaction()", values: [] };
}

function prepareOnce(database: BetterSqlite3Database, sql: string): Prepared {
  const queries = preparedQueries.get(database) ?? new Map<string, Prepared>();
  preparedQueries.set(database, queries);

  const prepared = queries.get(sql) ?? database.prepare(sql);
  // A proxy or a wrapper can stand for another connection at the next call.
  const owner = (prepared as { database?: unknown }).database ?? database;
  if (owner === database && !types.isProxy(database)) queries.set(sql, prepared);
  return prepared;
}
