import { type AsyncAdapter, type Guard, hasMethod, nativeSql } from "../adapter.js";
import { POSTGRES_MARKER } from "../guard.js";
import { executeAtOnce } from "../queue.js";

export interface PgClient {
  query(sql: string, values: unknown[]): Promise<{ rows: unknown[] }>;
  getTransactionStatus?(): string | null;
}

/** A property, because a proxy may wrap the connection anew at each access. */
const WATCH = Symbol("posthaste status");

interface Watch {
  /** The last transaction status. Before pg 8.21, it is unknown until the server's next answer. */
  status: string | undefined;
}

interface Connection {
  [WATCH]?: Watch;
  prependListener(event: "readyForQuery", listener: (message: { status: string }) => void): void;
}

interface Client extends PgClient {
  connection?: Connection;
  pipeline?: boolean;
  /** Only a pool has it. */
  totalCount?: number;
}

/** Adapts a node-postgres client on which `BEGIN` has run. */
export function fromPg(client: PgClient): AsyncAdapter {
  if (!hasMethod(client, "query")) throw new TypeError("fromPg takes a node-postgres client");

  return {
    dialect: "postgres",
    advice: 'take a client from the pool, and await client.query("BEGIN") first',
    inTransaction: () => pgInTransaction(client) ?? true,
    execute: (statement) => client.query(nativeSql(statement, "postgres"), statement.values),
    guard: () => pgGuard(client),

    executeAll(statements) {
      return executeAtOnce(this, statements);
    },
  };
}

/** Returns `undefined` if this version of the driver cannot tell. */
export function pgInTransaction(client: PgClient): boolean | undefined {
  const isPool = typeof (client as Client).totalCount === "number";
  if (isPool) return false;

  const status = client.getTransactionStatus?.();
  return status === undefined ? undefined : status === "T" || status === "E";
}

/**
 * node-postgres converts a parameter when it sends the statement, after the server has answered all earlier ones.
 * The status is current at that moment, so it can be passed without a further round trip.
 */
export function pgGuard(given: unknown): Guard {
  const client = given as Client | undefined;
  const connection = client?.connection;
  if (!connection || !hasMethod(connection, "prependListener") || client.pipeline) return POSTGRES_MARKER;

  const watch = (connection[WATCH] ??= watchStatus(client, connection));
  const status = (): string | undefined => watch.status;
  if (status() === undefined) return POSTGRES_MARKER;
  return { probes: [], condition: "?::text = 'T'", values: [{ toPostgres: status } as unknown as string] };
}

function watchStatus(client: Client, connection: Connection): Watch {
  const watch = { status: client.getTransactionStatus?.() ?? undefined };
  connection.prependListener("readyForQuery", ({ status }) => (watch.status = status));
  return watch;
}
