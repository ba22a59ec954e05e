// The producer's statements for SQLite, which has no routines.

import { type Guard, type Statement, withRows } from "../adapter.js";
import { assertion } from "../guard.js";
import { type MessageWithId, assignIds, returnedId } from "../ids.js";
import type { CheckedMessage } from "../message.js";
import type { Table } from "../names.js";
import { textRows } from "../script.js";
import { type Write, changeReturning } from "../write.js";
import { chunks, contentOf } from "./chunks.js";

/** Prisma allows 999 parameters. */
const CHUNK_MESSAGES = 90;
const NOW = "round((julianday('now') - 2440587.5) * 86400000)";
const COLUMNS =
  "event_type, payload, aggregate_type, aggregate_id, headers, content_type, idempotency_key, next_attempt_at";

/** For each table, the SQL that enqueues one message. Building it takes a good part of the time of running it. */
const singleInserts = new WeakMap<Table, Map<string, [message: string, key: string]>>();

export function enqueue(table: Table, message: CheckedMessage, guard: Guard): Write<string> {
  const key = message.idempotencyKey;
  const [messageSql, keySql] = singleInsert(table, guard, key !== null, message.dueAtMs !== null);
  const insert = withRows(messageSql, [...contentOf(message), message.dueAtMs ?? delayOf(message)]);

  const statements = [insert];
  if (key !== null) {
    insert.values.push(key);
    statements.push(withRows(keySql, [key]));
  }
  return {
    statements,
    read(resultOf) {
      statements.forEach(resultOf);
      const [row] = textRows(resultOf(insert));
      return returnedId(row ? row[0] : null, message);
    },
  };
}

function singleInsert(
  table: Table,
  guard: Guard,
  hasKey: boolean,
  hasDueTime: boolean,
): [message: string, key: string] {
  const variant = `${hasKey} ${hasDueTime} ${guard.condition}`;
  const known = singleInserts.get(table)?.get(variant);
  if (known) return known;

  const due = hasDueTime ? ifFuture("?") : `${NOW} + ?`;
  const guarded = `CASE WHEN ${assertion("sqlite", guard.condition)} THEN ? END`;
  const values = `${guarded}, ?, ?, ?, ?, ?, ?, CAST(${due} AS INTEGER)`;
  // VALUES is faster than SELECT.
  const row = hasKey ? `SELECT ${values} WHERE ${isUnused(table, "?")}` : `VALUES (${values})`;
  const built: [string, string] = [
    `INSERT INTO ${table.sql()} (${COLUMNS}) ${row} RETURNING id`,
    `INSERT INTO ${table.sql("key")} (idempotency_key) VALUES (${guarded}) ON CONFLICT DO NOTHING RETURNING 1`,
  ];
  singleInserts.set(table, new Map(singleInserts.get(table)).set(variant, built));
  return built;
}

export function enqueueAll(table: Table, given: CheckedMessage[], guard: Guard): Write<string[]> {
  // The rows of RETURNING have no order, so they could not tell which generated id is whose.
  const messages = assignIds(given);
  const parts = chunks(messages, Infinity, CHUNK_MESSAGES);
  const inserts = parts.map((chunk) => insertChunk(table, chunk, guard));

  const statements = [...inserts, ...parts.flatMap((chunk) => recordKeys(table, chunk, guard))];
  return {
    statements,
    read(resultOf) {
      statements.forEach(resultOf);
      const inserted = new Set(inserts.flatMap((insert) => textRows(resultOf(insert)).flat()));
      return messages.map((message) => returnedId(inserted.has(message.id) ? message.id : null, message));
    },
  };
}

function insertChunk(table: Table, messages: MessageWithId[], guard: Guard): Statement {
  const rows = messages.map(() => "(?, ?, ?, ?, ?, ?, ?, ?, ?, ?)").join(", ");
  return withRows(
    `INSERT INTO ${table.sql()} (${COLUMNS}, id)
    SELECT column1, column2, column3, column4, column5, column6, column7,
      CAST(coalesce(${NOW} + column8, ${ifFuture("column9")}) AS INTEGER), column10
    FROM (VALUES ${rows}) WHERE ${assertion("sqlite", guard.condition)} AND ${isUnused(table, "column7")} RETURNING id`,
    messages.flatMap((message) => [...contentOf(message), delayOf(message), message.dueAtMs, message.id]),
  );
}

function recordKeys(table: Table, messages: CheckedMessage[], guard: Guard): Statement[] {
  const keys = messages.flatMap(({ idempotencyKey }) => idempotencyKey ?? []);
  if (keys.length === 0) return [];

  const sql = `INSERT INTO ${table.sql("key")} (idempotency_key) SELECT * FROM (VALUES ${keys.map(() => "(?)").join(", ")})
    WHERE ${assertion("sqlite", guard.condition)} ON CONFLICT DO NOTHING RETURNING 1`;
  return [withRows(sql, keys)];
}

export function withdraw(table: Table, id: string, guard: Guard): Write<boolean> {
  const sql = `DELETE FROM ${table.sql()} WHERE id = ? AND ${assertion("sqlite", guard.condition)}
    AND status = 0 AND attempts = 0 AND last_error IS NULL AND next_attempt_at > ${NOW}`;
  return changeReturning(sql, [id]);
}

function isUnused(table: Table, key: string): string {
  return `NOT EXISTS (SELECT 1 FROM ${table.sql("key")} WHERE idempotency_key = ${key})`;
}

function ifFuture(time: string): string {
  return `nullif(max(${time}, ${NOW}), ${NOW})`;
}

function delayOf({ delayMs }: CheckedMessage): number | null {
  return delayMs === null ? null : Math.ceil(delayMs);
}
