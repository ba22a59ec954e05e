import { type AsyncAdapter, type Statement, dialectNamed, hasMethod, mysqlResult, nativeSql } from "../adapter.js";
import { executeAtOnce, executeInTurn } from "../queue.js";
import { betterSqlite3Guard } from "./better-sqlite3.js";
import { mysql2Guard } from "./mysql2.js";
import { pgGuard } from "./pg.js";

export interface TypeOrmTransaction {
  query(sql: string, values?: unknown[]): Promise<unknown>;
}

interface DataSource {
  options: { type: string };
  driver?: { databaseConnection?: unknown };
  createQueryRunner(): TypeOrmTransaction & { release(): Promise<void> };
}

interface EntityManager {
  queryRunner?: { isTransactionActive: boolean; isReleased: boolean; databaseConnection?: unknown };
  dataSource?: DataSource;
  /** The name of `dataSource` before TypeORM 1.0. */
  connection?: DataSource;
}

let sqliteStatements = 0;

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
      const prefix = dialect === "sqlite" ? sqlitePrefix(statement) : "";
      const result = await transaction.query(prefix + nativeSql(statement, dialect), statement.values);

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

/**
 * TypeORM's driver for node-sqlite3 discards the rows of a statement that starts with INSERT.
 * With better-sqlite3, a cached statement overtakes one that is not, so the number makes each one miss the cache.
 */
function sqlitePrefix({ returnsRows }: Statement): string {
  return returnsRows ? `/* posthaste ${++sqliteStatements} */ ` : "";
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
