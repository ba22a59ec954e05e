import { type AsyncAdapter, type Dialect, dialectNamed, hasMethod, mysqlResult, nativeSql } from "../adapter.js";

export interface KyselyTransaction {
  readonly isTransaction: boolean;
  executeQuery(query: never): Promise<unknown>;
}

interface Kysely extends KyselyTransaction {
  readonly isCommitted?: boolean;
  readonly isRolledBack?: boolean;
  executeQuery(query: object): Promise<{ rows: unknown[]; numAffectedRows?: bigint }>;
  getExecutor(): { compileQuery(node: object, queryId: object): { sql: string } };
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

    async execute(statement) {
      const sql = nativeSql(statement, dialect);
      const query = { kind: "RawNode", sqlFragments: [sql], parameters: [] };
      const compiled = { sql, query, parameters: statement.values, queryId: { queryId: "posthaste" } };

      // A plugin could reshape the result.
      const { rows, numAffectedRows } = await db.withoutPlugins().executeQuery(compiled);
      if (!statement.returnsRows) return { rows, affected: Number(numAffectedRows) };
      return dialect === "mysql" ? mysqlResult(statement, rows) : { rows };
    },

    pin: (use) => (db.isTransaction ? use(fromKysely(db)) : db.connection().execute((one) => use(fromKysely(one)))),
  };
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
