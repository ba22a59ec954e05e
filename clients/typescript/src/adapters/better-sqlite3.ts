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

/** The statements of one handle, by connection. A proxy or a wrapper can stand for another connection at each call. */
type Connections = WeakMap<object, Map<string, Prepared>>;

/** It is prepared to find its connection, and never runs. */
const PROBE = "SELECT 1";

/** Preparing the outbox's INSERT takes longer than running it. */
const preparedQueries = new WeakMap<BetterSqlite3Database, Connections>();
const nativeKeys = new WeakMap<BetterSqlite3Database, symbol>();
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
  const cached = cachedQueries(database)?.get(sql);
  if (cached) return cached;

  const prepared = database.prepare(sql);
  const connection = connectionOf(prepared, database);
  if (connection === undefined) return prepared;

  const connections: Connections = preparedQueries.get(database) ?? new WeakMap();
  const queries = connections.get(connection) ?? new Map<string, Prepared>();
  queries.set(sql, prepared);
  connections.set(connection, queries);
  preparedQueries.set(database, connections);
  return prepared;
}

function cachedQueries(database: BetterSqlite3Database): Map<string, Prepared> | undefined {
  const connections = preparedQueries.get(database);
  if (connections === undefined) return undefined;
  if (connections.has(database)) return connections.get(database);

  const connection = nativeKeys.has(database)
    ? nativeConnection(database)
    : connectionOf(database.prepare(PROBE), database);
  return connection && connections.get(connection);
}

/** Returns `undefined` if the connection cannot be identified. */
function connectionOf(statement: Prepared, handle: BetterSqlite3Database): object | undefined {
  const owner = (statement as { database?: BetterSqlite3Database }).database;
  if (owner === undefined) return types.isProxy(handle) ? undefined : handle;
  return types.isProxy(owner) ? nativeConnection(owner) : owner;
}

/** A proxy that does not bind `prepare` owns its statements. Only the symbol that `prepare` reads reveals its target. */
function nativeConnection(proxy: BetterSqlite3Database): object | undefined {
  function get(_: object, name: PropertyKey): unknown {
    if (typeof name === "symbol") nativeKeys.set(proxy, name);
    return Reflect.get(proxy, name);
  }

  if (!nativeKeys.has(proxy)) proxy.prepare.call(new Proxy({}, { get }), PROBE);
  const key = nativeKeys.get(proxy);
  return key && (Reflect.get(proxy, key) as object | undefined);
}
