// Operations are generators of statements, so that synchronous and asynchronous drivers share their logic.

import {
  type Adapter,
  type AsyncAdapter,
  type Outcome,
  type Result,
  type Statement,
  type SyncAdapter,
  hasMethod,
} from "./adapter.js";
import { NoTransaction, PosthasteError } from "./errors.js";
import { asBuffer } from "./fields.js";

export type Script<T> = Generator<Statement, T, Result>;
export type Row = (string | null)[];

/** What an operation needs: the caller's transaction, the same connection for each statement, or neither. */
type Scope = "transaction" | "session" | "any";

/** Runs a statement, and returns its values as text, however the driver is configured to convert them. */
export function* query(sql: string, values: Statement["values"] = []): Script<Row[]> {
  const { rows } = yield { sql, values, returnsRows: true };
  if (!Array.isArray(rows)) throw new PosthasteError("the driver returned no list of rows; roll the transaction back");
  return Array.from(rows, (row) => Object.values(row as object).map(asText));
}

/** Runs a statement that returns no rows. Returns the number of rows that it changed on MySQL. */
export function* change(sql: string, values: Statement["values"] = []): Script<number | undefined> {
  const { affected } = yield { sql, values, returnsRows: false };
  return affected;
}

function asText(value: unknown): string | null {
  if (typeof value === "string") return value;
  return value === null || value === undefined ? null : String(asBuffer(value) ?? value);
}

/** Encodes a value for MySQL's UNHEX, so that the connection's character set and SQL mode cannot change it. */
export function asHex(value: string | Buffer | null): string | null {
  if (value === null) return null;
  return (typeof value === "string" ? Buffer.from(value) : value).toString("hex");
}

export function run<A extends Adapter, T>(adapter: A, scope: Scope, start: () => Script<T>): Outcome<A, T> {
  if (!hasMethod(adapter, "inTransaction")) {
    throw new TypeError("pass the transaction through its adapter, as in fromPg(client) or fromPrisma(tx)");
  }

  const script = checked(adapter, scope, start);
  if ("executeSync" in adapter) return runSync(adapter, script) as Outcome<A, T>;
  if (scope === "session" && adapter.pin) {
    return adapter.pin((pinned) => runAsync(pinned, script)) as Outcome<A, T>;
  }
  return runAsync(adapter, script) as Outcome<A, T>;
}

/** The checks are a part of the script, so that an asynchronous call rejects its promise instead of throwing. */
function* checked<T>(adapter: Adapter, scope: Scope, start: () => Script<T>): Script<T> {
  if (scope === "transaction" && !adapter.inTransaction()) {
    throw new NoTransaction(`outside a transaction, the statement would commit by itself; ${adapter.advice}`);
  }
  return yield* start();
}

function runSync<T>(adapter: SyncAdapter, script: Script<T>): T {
  let step = script.next();
  while (!step.done) step = script.next(adapter.executeSync(step.value));
  return step.value;
}

async function runAsync<T>(adapter: AsyncAdapter, script: Script<T>): Promise<T> {
  let step = script.next();
  while (!step.done) step = script.next(await adapter.execute(step.value));
  return step.value;
}
