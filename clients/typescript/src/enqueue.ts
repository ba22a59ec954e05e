// The statements that enqueue a message.

import { DuplicateKey, PosthasteError } from "./errors.js";
import { hasInexactNumber, refuseJsonLayout } from "./json-layout.js";
import type { CheckedMessage } from "./message.js";
import type { Table } from "./names.js";
import { type Row, type Script, asHex, query } from "./script.js";

export function* enqueue(table: Table, message: CheckedMessage): Script<string> {
  if (table.dialect === "mysql" && message.payload && hasInexactNumber(message.payload)) yield* refuseJsonLayout(table);

  const key = message.idempotencyKey;
  // SQLite has no routine that would record the key.
  if (table.dialect === "sqlite" && key !== null) {
    const sql = `INSERT INTO ${table.sql("key")} (idempotency_key) VALUES (?) ON CONFLICT DO NOTHING RETURNING 1`;
    const recorded = yield* query(sql, [key]);
    if (recorded.length === 0) throw new DuplicateKey(key);
  }

  const rows = yield* insert(table, message);
  const id = rows[0]?.[0];
  if (id === null && key !== null) throw new DuplicateKey(key);
  // A result of another shape must never pass for a success.
  if (typeof id !== "string" || !/^[0-9a-f-]{36}$/.test(id)) {
    throw new PosthasteError("the database returned no message id; roll the transaction back");
  }
  return id;
}

function insert(table: Table, message: CheckedMessage): Script<Row[]> {
  const { eventType, payload, aggregateType, aggregateId, headers, contentType, idempotencyKey, delayMs } = message;
  const content = [eventType, payload, aggregateType, aggregateId, headers, contentType, idempotencyKey];
  const seconds = delayMs === null ? null : delayMs / 1000;

  switch (table.dialect) {
    // The casts select the overload that every release has. Headers are bound as text, which no JSON codec changes.
    case "postgres":
      return query(
        `SELECT ${table.sql("enqueue")}(?::text, ?::bytea, ?::text, ?::text, ?::text::jsonb, ?::text, ?::text,
          ?::text::interval)::text AS id`,
        [...content, seconds === null ? null : `${seconds.toFixed(6)} seconds`],
      );
    case "mysql":
      return query(
        `CALL ${table.sql("enqueue")}(UNHEX(?), UNHEX(?), UNHEX(?), UNHEX(?), UNHEX(?), UNHEX(?), UNHEX(?), ?)`,
        [...content.map(asHex), seconds],
      );
    case "sqlite":
      return query(
        `INSERT INTO ${table.sql()}
          (event_type, payload, aggregate_type, aggregate_id, headers, content_type, idempotency_key, next_attempt_at)
        VALUES (?, ?, ?, ?, ?, ?, ?, CAST(round((julianday('now') - 2440587.5) * 86400000) + ? AS INTEGER))
        RETURNING id`,
        [...content, delayMs === null ? null : Math.ceil(delayMs)],
      );
  }
}
