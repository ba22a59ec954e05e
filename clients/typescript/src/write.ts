// Runs the operations that must commit together with the caller's changes.
//
// No statement of a write depends on the result of another, so all can enter the driver's queue at the call.
// None can then fall behind a later call, the COMMIT, or the connection's next transaction.

import {
  type Adapter,
  type AsyncAdapter,
  type Guard,
  type Outcome,
  type Result,
  type Results,
  type Statement,
  type SyncAdapter,
  requireAdapter,
  requireTransaction,
  withRows,
} from "./adapter.js";
import { PosthasteError } from "./errors.js";
import { POSTGRES_START, UNGUARDED, guardedValue, transactionEnded } from "./guard.js";
import { executeInTurn } from "./queue.js";
import { textRows } from "./script.js";

const ER_DATA_OUT_OF_RANGE = 1690;

export interface Write<T> {
  /** Statements that change no table. They run before the guard's probes. */
  preparations?: Statement[];
  statements: Statement[];
  /** `resultOf` throws if its statement has failed. */
  read(resultOf: (statement: Statement) => Result): T;
}

type Plan<T> = (guard: Guard) => Write<T>;

export function write<A extends Adapter, T>(adapter: A, plan: Plan<T>): Outcome<A, T> {
  requireAdapter(adapter);
  return ("executeSync" in adapter ? writeSync(adapter, plan) : writeAsync(adapter, plan)) as Outcome<A, T>;
}

function writeSync<T>(adapter: SyncAdapter, plan: Plan<T>): T {
  requireTransaction(adapter);
  const { preparations = [], statements, read } = plan(UNGUARDED);

  const all = [...preparations, ...statements];
  const results = new Map(all.map((statement) => [statement, adapter.executeSync(statement)]));
  return read((statement) => results.get(statement) as Result);
}

async function writeAsync<T>(adapter: AsyncAdapter, plan: Plan<T>): Promise<T> {
  requireTransaction(adapter);
  const guard = adapter.guard?.() ?? UNGUARDED;
  const { preparations = [], statements, read } = plan(guard);

  const all = [...preparations, ...guard.probes, ...statements];
  const settled = await (adapter.executeAll?.(all) ?? executeInTurn(adapter, all, () => adapter));
  const results = new Map(all.map((statement, index) => [statement, settled[index]]));
  return read((statement) => unwrap(results.get(statement)));
}

function unwrap(result: Results[number] | undefined): Result {
  if (result?.status === "fulfilled") return result.value;

  const error = result?.reason;
  const isFailedAssertion =
    mysqlErrorNumber(error) === ER_DATA_OUT_OF_RANGE || String(error).endsWith("SqliteError: integer overflow");
  throw isFailedAssertion ? transactionEnded() : error;
}

interface DriverError {
  errno?: number;
  /** Drizzle's wrapper. */
  cause?: { errno?: number };
  /** Prisma's wrapper, with and without a driver adapter. */
  meta?: { code?: string; driverAdapterError?: { cause?: { originalCode?: string } } };
}

export function mysqlErrorNumber(error: unknown): number {
  const { errno, cause, meta } = (error ?? {}) as DriverError;
  return Number(errno ?? cause?.errno ?? meta?.driverAdapterError?.cause?.originalCode ?? meta?.code);
}

/** Runs a PostgreSQL statement that joins the table `guard` and changes at most one row. Returns whether it did. */
export function changeOnPostgres(sql: string, values: Statement["values"], guard: Guard): Write<boolean> {
  const statement = withRows(
    `WITH guard AS (SELECT WHERE ${guard.condition}), changed AS (${sql} RETURNING 1)
    SELECT (SELECT count(*) FROM changed)::text AS count, ${POSTGRES_START} AS start FROM guard`,
    [...guard.values, ...values],
  );
  return { statements: [statement], read: (resultOf) => isChanged(guardedValue(resultOf(statement), guard)) };
}

/** Runs a statement that changes at most one row, and returns whether it did. MySQL has no RETURNING. */
export function changeReturning(sql: string, values: Statement["values"]): Write<boolean> {
  const statement = withRows(`${sql} RETURNING 1`, values);
  return { statements: [statement], read: (resultOf) => isChanged(textRows(resultOf(statement)).length) };
}

/** Takes the number of changed rows. An unknown result counts as neither answer. */
export function isChanged(count: unknown): boolean {
  if (!["0", "1"].includes(String(count))) {
    throw new PosthasteError("the driver did not report whether a row was changed; roll the transaction back");
  }
  return String(count) === "1";
}
