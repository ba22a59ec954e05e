// Before 0.28.21, Kysely queues a transaction's statements, but sends COMMIT and ROLLBACK past that queue.

import { type AsyncAdapter, type Guard, type Results, type Statement, withoutRows } from "../adapter.js";
import { executeAtOnce } from "../queue.js";

interface ConnectionProvider {
  provideConnection<T>(use: (connection: object) => Promise<T>): Promise<T>;
}

export interface Executor extends ConnectionProvider {
  compileQuery(node: object, queryId: object): { sql: string };
  executeQuery(query: object): Promise<{ rows: unknown[]; numAffectedRows?: bigint }>;
  withConnectionProvider(provider: ConnectionProvider): Executor;
}

/** For each transaction's own executor, its connection, or the promise of it while an earlier statement has it. */
const connections = new WeakMap<Executor, object>();

/** Kysely does not expose its version. If a later one lacks this state, it only gets a guard that it does not need. */
export function ordersCommit(executor: Executor): boolean {
  return String(executor.provideConnection).includes("rolling back");
}

/** Calls a function with an executor that bypasses the queue too, so that COMMIT cannot overtake its statements. */
export async function withDirectExecutor<T>(
  transaction: Executor,
  queued: Executor,
  use: (direct: Executor, connection: object) => Promise<T>,
): Promise<T> {
  const known = connections.get(transaction) ?? borrowConnection(transaction, queued);
  const connection: object = known instanceof Promise ? await known : known;
  connections.set(transaction, connection);
  return use(queued.withConnectionProvider({ provideConnection: (run) => run(connection) }), connection);
}

function borrowConnection(transaction: Executor, queued: Executor): object {
  let immediate: object | undefined;
  const eventual = new Promise<object>((resolve, reject) => {
    const borrowed = queued.provideConnection(async (connection) => {
      immediate = connection;
      resolve(connection);
    });
    borrowed.catch(reject);
  });

  connections.set(transaction, immediate ?? eventual);
  return immediate ?? eventual;
}

/** A row that violates a deferred constraint can exist only in a transaction. */
export const SQLITE_MARKER: Guard = {
  probes: [],
  condition: "EXISTS (SELECT 1 FROM temp.posthaste_probe)",
  values: [],
};

const SET_MARKER = [
  withoutRows(`CREATE TEMP TABLE IF NOT EXISTS posthaste_probe
    (id INTEGER PRIMARY KEY, parent REFERENCES posthaste_probe DEFERRABLE INITIALLY DEFERRED)`),
  withoutRows("INSERT INTO temp.posthaste_probe VALUES (1, 0)"),
];
const CLEAR_MARKER = withoutRows("DELETE FROM temp.posthaste_probe");

/** Only for Kysely's own dialect, which runs all the statements before this function returns. */
export async function withSqliteMarker(
  direct: Pick<AsyncAdapter, "execute">,
  statements: Statement[],
): Promise<Results> {
  const results = await executeAtOnce(direct, [...SET_MARKER, ...statements, CLEAR_MARKER]);
  return results.slice(SET_MARKER.length, -1);
}

export function withoutSqliteMarker(statement: Statement): Statement {
  return { ...statement, sql: statement.sql.replaceAll(SQLITE_MARKER.condition, "TRUE") };
}
