import { type AsyncAdapter, dialectNamed, hasMethod, mysqlResult } from "../adapter.js";
import { MYSQL_OR_MARIADB } from "../guard.js";
import { executeAtOnce, executeInTurn } from "../queue.js";

export interface KnexTransaction {
  readonly client: {
    dialect: string;
    acquireConnection(): Promise<unknown>;
    releaseConnection(connection: unknown): Promise<unknown>;
  };
  readonly isTransaction?: boolean;
  isCompleted?(): boolean;
  raw(sql: string, values: unknown[]): PromiseLike<unknown> & { connection(connection: unknown): PromiseLike<unknown> };
}

/** Adapts the `trx` of `knex.transaction()`, or the `knex` of a migration. */
export function fromKnex(trx: KnexTransaction): AsyncAdapter {
  if (!hasMethod(trx, "raw") || !trx.client) throw new TypeError("fromKnex takes a Knex transaction");
  return adapt(trx);
}

function adapt(trx: KnexTransaction, connection?: unknown): AsyncAdapter {
  const dialect = dialectNamed(trx.client.dialect);

  return {
    dialect,
    advice: "pass the trx of knex.transaction() before it ends",
    inTransaction: () => trx.isTransaction === true && !trx.isCompleted?.(),

    async execute(statement) {
      const query = trx.raw(statement.sql, statement.values);
      const result = await (connection === undefined ? query : query.connection(connection));

      if (dialect === "mysql") return mysqlResult(statement, (result as unknown[])[0]);
      if (!statement.returnsRows) return { rows: [] };
      return Array.isArray(result) ? { rows: result } : (result as { rows: unknown[] });
    },

    executeAll(statements) {
      const mayReorder =
        dialect === "sqlite" && (trx.client as { driverName?: string }).driverName !== "better-sqlite3";
      return mayReorder ? executeInTurn(this, statements, () => trx.client) : executeAtOnce(this, statements);
    },

    // Knex refuses a statement after its own ROLLBACK, but does not know that a MySQL deadlock ends the transaction.
    guard: () => (dialect === "mysql" ? MYSQL_OR_MARIADB : undefined),

    async pin(use) {
      const borrowed = await trx.client.acquireConnection();
      return use(adapt(trx, borrowed)).finally(() => trx.client.releaseConnection(borrowed));
    },
  };
}
