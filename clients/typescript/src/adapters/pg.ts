import { type AsyncAdapter, hasMethod, nativeSql } from "../adapter.js";

export interface PgClient {
  query(sql: string, values: unknown[]): Promise<{ rows: unknown[] }>;
  getTransactionStatus?(): string | null;
}

/** Adapts a node-postgres client on which `BEGIN` has run. */
export function fromPg(client: PgClient): AsyncAdapter {
  if (!hasMethod(client, "query")) throw new TypeError("fromPg takes a node-postgres client");

  return {
    dialect: "postgres",
    advice: 'take a client from the pool, and await client.query("BEGIN") first',
    inTransaction: () => pgInTransaction(client) ?? true,
    execute: (statement) => client.query(nativeSql(statement, "postgres"), statement.values),
  };
}

/** Returns `undefined` if this version of the driver cannot tell. */
export function pgInTransaction(client: PgClient): boolean | undefined {
  const isPool = "totalCount" in client;
  if (isPool) return false;

  const status = client.getTransactionStatus?.();
  return status === undefined ? undefined : status === "T" || status === "E";
}
