import { type AsyncAdapter, type Guard, hasMethod, mysqlResult } from "../adapter.js";
import { MARIADB, MYSQL_OR_MARIADB } from "../guard.js";
import { executeAtOnce } from "../queue.js";

const SERVER_STATUS_IN_TRANS = 1;
const SERVER_STATUS_AUTOCOMMIT = 2;

export interface Mysql2Connection {
  query(sql: string): unknown;
  execute(sql: string): unknown;
}

interface PromiseApi extends Mysql2Connection {
  connection?: { serverStatus?: number; authorized: boolean; _handshakePacket?: { serverVersion?: string } };
  query(options: string | object, values?: unknown[]): Promise<[unknown, unknown]>;
  getConnection?(): Promise<PromiseApi & { release(): void }>;
}

/** Adapts a mysql2 connection on which a transaction has begun. It can have the promise or the callback API. */
export function fromMysql2(connection: Mysql2Connection): AsyncAdapter {
  if (!hasMethod(connection, "query") || !hasMethod(connection, "execute")) {
    throw new TypeError("fromMysql2 takes a mysql2 connection");
  }

  return {
    dialect: "mysql",
    advice: "take a connection from the pool, and await connection.beginTransaction() first",
    inTransaction: () => mysql2InTransaction(connection) ?? true,

    async execute(statement) {
      const client = promiseApi(connection);
      const [result] = await client.query({ sql: statement.sql, nestTables: false }, statement.values);
      return mysqlResult(statement, result);
    },

    executeAll(statements) {
      return executeAtOnce(this, statements);
    },

    guard: () => mysql2Guard(connection),
    pin: (use) => pinMysql2(connection, use),
  };
}

export async function pinMysql2<T>(client: Mysql2Connection, use: (adapter: AsyncAdapter) => Promise<T>): Promise<T> {
  const borrowed = await promiseApi(client).getConnection?.();
  return use(fromMysql2(borrowed ?? client)).finally(() => borrowed?.release());
}

/** Returns `undefined` if this version of the driver cannot tell. */
export function mysql2InTransaction(connection: Mysql2Connection): boolean | undefined {
  if (hasMethod(connection, "getConnection")) return false;

  // Before the login, the status is 0, which would mean that autocommit is off.
  const { serverStatus: status, authorized } = promiseApi(connection).connection ?? {};
  if (status === 0 && !authorized) return false;
  if (status === undefined) return undefined;
  return (status & SERVER_STATUS_IN_TRANS) !== 0 || (status & SERVER_STATUS_AUTOCOMMIT) === 0;
}

export function mysql2Guard(connection: unknown): Guard {
  const greeting = connection ? promiseApi(connection as Mysql2Connection).connection?._handshakePacket : undefined;
  return greeting?.serverVersion?.includes("MariaDB") ? MARIADB : MYSQL_OR_MARIADB;
}

function promiseApi(connection: Mysql2Connection & { promise?(): unknown }): PromiseApi {
  return (connection.promise?.() ?? connection) as PromiseApi;
}
