import {
  type AsyncAdapter,
  type Dialect,
  type Result,
  type Statement,
  dialectNamed,
  hasMethod,
  mysqlResult,
  nativeSql,
} from "../adapter.js";
import { MYSQL_OR_MARIADB, POSTGRES_MARKER, boundTo } from "../guard.js";
import { executeAtOnce } from "../queue.js";
import {
  type Executor,
  SQLITE_MARKER,
  ordersCommit,
  withDirectExecutor,
  withSqliteMarker,
  withoutSqliteMarker,
} from "./kysely-connection.js";

export interface KyselyTransaction {
  readonly isTransaction: boolean;
  executeQuery(query: never): Promise<unknown>;
}

interface Kysely extends KyselyTransaction {
  readonly isCommitted?: boolean;
  readonly isRolledBack?: boolean;
  executeQuery: Executor["executeQuery"];
  getExecutor(): Executor;
  withoutPlugins(): Kysely;
  connection(): { execute<T>(use: (db: Kysely) => Promise<T>): Promise<T> };
}

/** Adapts the `trx` of `db.transaction().execute()` or `db.startTransaction()`, or the `db` of a migration. */
export function fromKysely(trx: KyselyTransaction): AsyncAdapter {
  if (!hasMethod(trx, "withoutPlugins")) throw new TypeError("fromKysely takes a Kysely transaction");
  const db = trx as Kysely;
  const dialect = dialectOf(db);

  return {
    dialect,
    advice: "pass the trx of db.transaction().execute() before it ends",
    inTransaction: () => db.isTransaction && !db.isCommitted && !db.isRolledBack,
    // A plugin could reshape the result.
    execute: (statement) => execute(db.withoutPlugins(), dialect, statement),

    executeAll(statements) {
      if (ordersCommit(db.getExecutor())) return executeAtOnce(this, statements);

      const queued = db.withoutPlugins().getExecutor();
      return withDirectExecutor(db.getExecutor(), queued, (executor, connection) => {
        const direct = { execute: (statement: Statement) => execute(executor, dialect, statement) };
        if (dialect !== "sqlite") return executeAtOnce(direct, statements);
        if (connection.constructor.name === "SqliteConnection") return withSqliteMarker(direct, statements);
        // Another dialect may reorder statements, or lack temporary tables.
        const inQueue = { execute: (statement: Statement) => execute(queued, dialect, statement) };
        return executeAtOnce(inQueue, statements.map(withoutSqliteMarker));
      });
    },

    guard() {
      // No version knows that a MySQL deadlock ends the transaction.
      if (dialect === "mysql") return MYSQL_OR_MARIADB;
      if (ordersCommit(db.getExecutor())) return undefined;
      return dialect === "sqlite" ? SQLITE_MARKER : boundTo(db.getExecutor(), POSTGRES_MARKER);
    },

    pin: (use) => (db.isTransaction ? use(fromKysely(db)) : db.connection().execute((one) => use(fromKysely(one)))),
  };
}

async function execute(
  executor: Pick<Executor, "executeQuery">,
  dialect: Dialect,
  statement: Statement,
): Promise<Result> {
  const sql = nativeSql(statement, dialect);
  const query = { kind: "RawNode", sqlFragments: [sql], parameters: [] };
  const compiled = { sql, query, parameters: statement.values, queryId: { queryId: "posthaste" } };

  const { rows, numAffectedRows } = await executor.executeQuery(compiled);
  if (!statement.returnsRows) return { rows, affected: Number(numAffectedRows) };
  return dialect === "mysql" ? mysqlResult(statement, rows) : { rows };
}

/** Kysely does not name its dialect, but each dialect writes a name and a value in its own way. */
function dialectOf(db: Kysely): Dialect {
  const parameters = [
    { kind: "IdentifierNode", name: "a" },
    { kind: "ValueNode", value: 1 },
  ];
  const { sql } = db.getExecutor().compileQuery({ kind: "RawNode", sqlFragments: ["", "=", ""], parameters }, {});

  const names: Record<string, string> = { '"a"=$1': "postgres", "`a`=?": "mysql", '"a"=?': "sqlite" };
  return dialectNamed(names[sql] ?? "unknown");
}
