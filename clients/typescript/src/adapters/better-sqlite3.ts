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

/** A proxy or a wrapper can stand for another connection at each call. */
interface HandleState {
  /** Returns `undefined` if the connection cannot be identified. */
  currentConnection(): object | undefined;
  queries: WeakMap<object, Map<string, Prepared>>;
}

const TRIVIAL_QUERY = "SELECT 1";

/** Preparing the outbox's INSERT takes longer than running it. */
const handles = new WeakMap<BetterSqlite3Database, HandleState>();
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
  const handle = handles.get(database) ?? { currentConnection: connectionFinder(database), queries: new WeakMap() };
  handles.set(database, handle);
  const connection = handle.currentConnection();
  if (connection === undefined) return database.prepare(sql);

  const queries: Map<string, Prepared> = handle.queries.get(connection) ?? new Map();
  handle.queries.set(connection, queries);

  const prepared = queries.get(sql) ?? database.prepare(sql);
  queries.set(sql, prepared);
  return prepared;
}

function connectionFinder(database: BetterSqlite3Database): HandleState["currentConnection"] {
  const ownerOfStatement = (): object | undefined =>
    (database.prepare(TRIVIAL_QUERY) as { database?: object }).database;
  const firstOwner = ownerOfStatement();

  if (firstOwner !== undefined && firstOwner !== database) {
    const canUseExec = ownerOfExec(database) === firstOwner;
    return () => {
      const owner = (canUseExec && ownerOfExec(database)) || ownerOfStatement();
      return types.isProxy(owner) ? undefined : owner;
    };
  }
  if (!types.isProxy(database)) return () => database;

  const key = firstOwner && nativeConnectionKey(database);
  return () => key && (Reflect.get(database, key) as object | undefined);
}

/** `exec` returns its database, and is faster than `prepare`. It fails while a query is being iterated. */
function ownerOfExec(database: BetterSqlite3Database & { exec?(sql: string): object }): object | undefined {
  try {
    return database.exec?.("");
  } catch {
    return undefined;
  }
}

/** If a proxy does not bind `prepare`, that method reads the native connection from the proxy with a private symbol. */
function nativeConnectionKey(database: BetterSqlite3Database): symbol | undefined {
  let key: symbol | undefined;
  function get(_: object, name: PropertyKey): unknown {
    if (typeof name === "symbol") key = name;
    return Reflect.get(database, name);
  }

  database.prepare.call(new Proxy({}, { get }), TRIVIAL_QUERY);
  return key;
}
