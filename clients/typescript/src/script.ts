// The installer and the test helpers are generators of statements, so that all drivers share their logic.

import {
  type Adapter,
  type AsyncAdapter,
  type Outcome,
  type Result,
  type Statement,
  type SyncAdapter,
  requireAdapter,
  withRows,
  withoutRows,
} from "./adapter.js";
import { PosthasteError } from "./errors.js";
import { asBuffer } from "./fields.js";

export type Script<T> = Generator<Statement, T, Result>;
export type Row = (string | null)[];

/** Whether a script needs the same connection for each statement. */
type Scope = "session" | "any";

export function* query(sql: string, values: Statement["values"] = []): Script<Row[]> {
  return textRows(yield withRows(sql, values));
}

export function* change(sql: string): Script<void> {
  yield withoutRows(sql);
}

/** Returns the values as text, however the driver is configured to convert them. */
export function textRows({ rows }: Result): Row[] {
  if (!Array.isArray(rows)) throw new PosthasteError("the driver returned no list of rows; roll the transaction back");
  return Array.from(rows, (row) => Object.values(row as object).map(asText));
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
  requireAdapter(adapter);

  const script = deferred(start);
  if ("executeSync" in adapter) return runSync(adapter, script) as Outcome<A, T>;
  if (scope === "session" && adapter.pin) {
    return adapter.pin((pinned) => runAsync(pinned, script)) as Outcome<A, T>;
  }
  return runAsync(adapter, script) as Outcome<A, T>;
}

/** Delays the checks of `start`, so that an asynchronous call rejects its promise instead of throwing. */
function* deferred<T>(start: () => Script<T>): Script<T> {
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
