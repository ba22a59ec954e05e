import { type AsyncAdapter, dialectNamed, hasMethod, mysqlResult, nativeSql } from "../adapter.js";
import { executeAtOnce, executeInTurn } from "../queue.js";
import { betterSqlite3Guard } from "./better-sqlite3.js";
import { mysql2Guard } from "./mysql2.js";
import { pgGuard } from "./pg.js";
import { type StatementCache, cacheStatement } from "./typeorm-sqlite.js";

export interface TypeOrmTransaction {
  query(sql: string, values?: unknown[]): Promise<unknown>;
}

interface DataSource {
  options: { type: string };
  driver?: { databaseConnection?: unknown };
  createQueryRunner(): TypeOrmTransaction & { release(): Promise<void> };
}

interface EntityManager {
  queryRunner?: StatementCache & {
    isTransactionActive: boolean;
    isReleased: boolean;
    databaseConnection?: unknown;
  };
  dataSource?: DataSource;
  /** The name of `dataSource` before TypeORM 1.0. */
  connection?: DataSource;
}

/** Adapts the `manager` of `dataSource.transaction()`, or a query runner. */
export function fromTypeOrm(transaction: TypeOrmTransaction): AsyncAdapter {
  const dialect = dialectNamed(partsOf(transaction).source.options.type);

  return {
    dialect,
    advice: "pass the manager of dataSource.transaction(), or a query runner after startTransaction()",

    inTransaction() {
      const { runner } = partsOf(transaction);
      return runner !== undefined && runner.isTransactionActive && !runner.isReleased;
    },

    async execute(statement) {
      let sql = nativeSql(statement, dialect);
      if (dialect === "sqlite" && statement.returnsRows) {
        // TypeORM's driver for node-sqlite3 discards the rows of a statement that starts with INSERT.
        sql = `/* posthaste */ ${sql}`;
        const { source, runner } = partsOf(transaction);
        if (runner) cacheStatement(runner, source.driver?.databaseConnection, sql);
      }
      const result = await transaction.query(sql, statement.values);

      if (dialect === "mysql") return mysqlResult(statement, result);
      return { rows: statement.returnsRows ? (result as unknown[]) : [] };
    },

    executeAll(statements) {
      const source = (): DataSource => partsOf(transaction).source;
      const mayReorder = source().options.type === "sqlite";
      return mayReorder ? executeInTurn(this, statements, source) : executeAtOnce(this, statements);
    },

    guard() {
      const { source, runner } = partsOf(transaction);
      if (dialect === "sqlite") return betterSqlite3Guard(source.driver?.databaseConnection);
      return dialect === "mysql" ? mysql2Guard(runner?.databaseConnection) : pgGuard(runner?.databaseConnection);
    },

    async pin(use) {
      const { source, runner } = partsOf(transaction);
      const borrowed = runner ? undefined : source.createQueryRunner();
      return use(fromTypeOrm(borrowed ?? transaction)).finally(() => borrowed?.release());
    },
  };
}

function partsOf(transaction: TypeOrmTransaction): { source: DataSource; runner: EntityManager["queryRunner"] } {
  // A query runner, a data source and a repository each have a manager.
  const manager = ((transaction as { manager?: unknown })?.manager ?? transaction) as EntityManager | undefined;
  const source = manager?.dataSource ?? manager?.connection;
  if (!source || !hasMethod(source, "createQueryRunner")) {
    throw new TypeError("fromTypeOrm takes a TypeORM entity manager or query runner");
  }
  return { source, runner: manager?.queryRunner };
}
