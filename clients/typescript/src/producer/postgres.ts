// The producer's statements for PostgreSQL.

import { type Guard, type Statement, withRows } from "../adapter.js";
import { POSTGRES_START, guardedValue } from "../guard.js";
import { returnedId } from "../ids.js";
import type { CheckedMessage } from "../message.js";
import type { Table } from "../names.js";
import { type Write, changeOnPostgres } from "../write.js";
import { chunks, contentOf } from "./chunks.js";

/** Chunks are large, because node-postgres warns if more than one statement waits in its queue. */
const CHUNK_BYTES = 32 * 1024 * 1024;

export function enqueue(table: Table, message: CheckedMessage, guard: Guard): Write<string> {
  // The casts select the overload that every release has. Headers are bound as text, which no JSON codec changes.
  const delay = message.dueAtMs === null ? "?::text::interval" : delayUntil("?::text");
  const call = `${table.sql("enqueue")}(?::text, ?::bytea, ?::text, ?::text, ?::text::jsonb, ?::text, ?::text, ${delay})`;
  const statement = select(
    `${call}::text`,
    [...contentOf(message), message.dueAtMs?.toString() ?? delayOf(message)],
    guard,
  );
  return { statements: [statement], read: (resultOf) => returnedId(guardedValue(resultOf(statement), guard), message) };
}

export function enqueueAll(table: Table, messages: CheckedMessage[], guard: Guard): Write<string[]> {
  const parts = chunks(messages, CHUNK_BYTES).map((chunk) => ({ chunk, statement: enqueueChunk(table, chunk, guard) }));
  return {
    statements: parts.map(({ statement }) => statement),
    read: (resultOf) =>
      parts.flatMap(({ chunk, statement }) => {
        const ids: unknown[] = JSON.parse(guardedValue(resultOf(statement), guard) ?? "[]");
        return chunk.map((message, index) => returnedId(ids[index], message));
      }),
  };
}

/** Drivers disagree about arrays, so the messages are bound as JSON text, and their payloads as one binary value. */
function enqueueChunk(table: Table, messages: CheckedMessage[], guard: Guard): Statement {
  const rows = [];
  let start = 1;
  for (const message of messages) {
    const { eventType, payload, aggregateType, aggregateId, headers, contentType, idempotencyKey, dueAtMs } = message;
    rows.push([
      eventType,
      start,
      payload?.length,
      aggregateType,
      aggregateId,
      headers,
      contentType,
      idempotencyKey,
      delayOf(message),
      dueAtMs,
    ]);
    start += payload?.length ?? 0;
  }
  const payloads = Buffer.concat(messages.flatMap(({ payload }) => payload ?? []));

  const ids = `to_json(ARRAY(
    SELECT ${table.sql("enqueue")}(m->>0, substring(?::bytea FROM (m->>1)::integer FOR (m->>2)::integer), m->>3, m->>4,
      (m->>5)::jsonb, m->>6, m->>7, coalesce((m->>8)::interval, ${delayUntil("m->>9")}))
    FROM jsonb_array_elements(?::text::jsonb) WITH ORDINALITY AS messages(m, place) ORDER BY place))::text`;
  return select(ids, [payloads, JSON.stringify(rows)], guard);
}

export function withdraw(table: Table, id: string, guard: Guard): Write<boolean> {
  // IS TRUE leaves the primary key as the only usable index.
  const sql = `DELETE FROM ${table.sql()} USING guard WHERE id = ?::text::uuid
    AND (status = 0 AND attempts = 0 AND last_error IS NULL AND next_attempt_at > clock_timestamp()) IS TRUE`;
  return changeOnPostgres(sql, [id], guard);
}

function select(value: string, values: Statement["values"], guard: Guard): Statement {
  const start = guard.remember ? `, ${POSTGRES_START} AS start` : "";
  return withRows(`SELECT ${value} AS id${start} WHERE ${guard.condition}`, [...values, ...guard.values]);
}

function delayOf({ delayMs }: CheckedMessage): string | null {
  return delayMs === null ? null : `${(delayMs / 1000).toFixed(6)} seconds`;
}

/** The difference of two times would have days, whose length depends on the session's time zone. */
function delayUntil(milliseconds: string): string {
  return `make_interval(secs => (${milliseconds})::float8 / 1000 - date_part('epoch', clock_timestamp()))`;
}
