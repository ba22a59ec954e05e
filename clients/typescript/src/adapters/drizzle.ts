import {
  type Adapter,
  type AsyncAdapter,
  type Dialect,
  type Guard,
  type Result,
  type Statement,
  type SyncAdapter,
  hasMethod,
  mysqlResult,
  nativeSql,
} from "../adapter.js";
import { POSTGRES_MARKER, boundTo } from "../guard.js";
import { executeAtOnce, executeInTurn } from "../queue.js";
import { type BetterSqlite3Database, adaptBetterSqlite3 } from "./better-sqlite3.js";
import { type Mysql2Connection, mysql2Guard, mysql2InTransaction, pinMysql2 } from "./mysql2.js";
import { type PgClient, pgGuard, pgInTransaction } from "./pg.js";

export interface DrizzleTransaction {
  readonly _: object;
  transaction(use: never): unknown;
}

interface Drizzle extends DrizzleTransaction {
  /** Each transaction has its own. In contrast, all transactions of an unpooled client share `session`. */
  readonly _: object;
  dialect: { escapeParam(index: number): string };
  session: { client: unknown };
  /** Only SQLite's drivers have it. */
  resultKind?: "sync" | "async";
  transaction<T>(use: (tx: DrizzleTransaction) => Promise<T>): Promise<T>;
  execute(query: object): Promise<unknown>;
  all(query: object): Promise<unknown[]>;
  run(query: object): Promise<unknown>;
}

/** Adapts the `tx` of Drizzle's `db.transaction()`. With better-sqlite3, calls on the adapter are synchronous. */
export function fromDrizzle(tx: DrizzleTransaction & { all(query: never): unknown[] }): SyncAdapter;
export function fromDrizzle(tx: DrizzleTransaction): AsyncAdapter;
export function fromDrizzle(tx: DrizzleTransaction): Adapter {
  const db = tx as Drizzle;
  if (!hasMethod(db?.dialect, "escapeParam")) throw new TypeError("fromDrizzle takes a Drizzle transaction");
  if (db.resultKind === "sync") return adaptBetterSqlite3(() => db.session.client as BetterSqlite3Database);

  const dialect = dialectOf(db);
  return {
    dialect,
    advice: "pass the tx of db.transaction() before it ends",
    inTransaction: () => driverInTransaction(db.session.client, dialect) ?? hasMethod(db, "rollback"),
    execute: (statement) => execute(db, dialect, statement),
    guard: () => guardOf(db, dialect),

    executeAll(this: AsyncAdapter, statements) {
      // The other clients, which mostly use HTTP, may reorder statements.
      const hasQueue = ["query", "unsafe", "executeMultiple"].some((method) => hasMethod(db.session.client, method));
      return hasQueue ? executeAtOnce(this, statements) : executeInTurn(this, statements, () => db._);
    },

    pin(use) {
      if (dialect === "mysql") return pinMysql2(db.session.client as Mysql2Connection, use);
      // Only a transaction keeps libSQL on one connection. PostgreSQL's scripts do not need one.
      const needsTransaction = dialect === "sqlite" && !hasMethod(db, "rollback");
      return needsTransaction ? db.transaction((own) => use(fromDrizzle(own))) : use(fromDrizzle(tx));
    },
  };
}

function dialectOf(db: Drizzle): Dialect {
  if (db.resultKind) return "sqlite";
  return db.dialect.escapeParam(0) === "$1" ? "postgres" : "mysql";
}

/** Drizzle does not record that a transaction has ended, but some drivers do. */
function driverInTransaction(client: unknown, dialect: Dialect): boolean | undefined {
  if (!hasMethod(client, "query")) return undefined;
  return dialect === "mysql" ? mysql2InTransaction(client as Mysql2Connection) : pgInTransaction(client as PgClient);
}

/** Guards node-postgres, Postgres.js and mysql2, which run a statement on whatever their connection does by then. */
function guardOf(db: Drizzle, dialect: Dialect): Guard | undefined {
  const { client } = db.session;
  if (dialect === "sqlite") return undefined;
  // Postgres.js refuses an ended transaction in the versions that have `cancel`.
  if (hasMethod(client, "unsafe")) return hasMethod(client, "cancel") ? undefined : boundTo(db._, POSTGRES_MARKER);
  if (!hasMethod(client, "query")) return undefined;

  if (dialect === "mysql") return mysql2Guard(client);
  return hasMethod(db, "rollback") ? boundTo(db._, pgGuard(client)) : pgGuard(client);
}

async function execute(db: Drizzle, dialect: Dialect, statement: Statement): Promise<Result> {
  // This stands in for Drizzle's `sql` template, which would need an import.
  const query = {
    getSQL: () => ({ toQuery: () => ({ sql: nativeSql(statement, dialect), params: statement.values }) }),
  };

  if (dialect === "sqlite") {
    if (statement.returnsRows) return { rows: await db.all(query) };
    await db.run(query);
    return { rows: [] };
  }

  const result = await db.execute(query);
  if (dialect === "mysql") return mysqlResult(statement, (result as unknown[])[0]);
  return Array.isArray(result) ? { rows: result } : (result as Result);
}
