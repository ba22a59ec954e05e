// The producer's statements for MySQL and MariaDB.

import { isUtf8 } from "node:buffer";

import { type Guard, type Statement, withRows, withoutRows } from "../adapter.js";
import { DuplicateKey } from "../errors.js";
import { assertion } from "../guard.js";
import { type MessageWithId, assignIds, returnedId } from "../ids.js";
import { refusingJsonLayout } from "../json-layout.js";
import type { CheckedMessage } from "../message.js";
import type { Table } from "../names.js";
import { asHex, textRows } from "../script.js";
import { type Write, isChanged, mysqlErrorNumber } from "../write.js";
import { chunks, contentOf } from "./chunks.js";

/** As hexadecimal text, a chunk fits a `max_allowed_packet` of 64 KiB. */
const CHUNK_BYTES = 30 * 1024;
const ER_DUP_ENTRY = 1062;
const NOW_MICROSECONDS = "TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))";
const TEXT = "CONVERT(UNHEX(?) USING utf8mb4)";

export function enqueue(table: Table, message: CheckedMessage, guard: Guard): Write<string> {
  const { delayMs, dueAtMs } = message;
  const delay = dueAtMs === null ? "?" : `(CAST(? AS SIGNED) * 1000 - ${NOW_MICROSECONDS}) / 1e6`;

  return refusingJsonLayout(table, [message], guard, (condition) => {
    const call = withRows(
      `CALL ${table.sql("enqueue")}(${guardedBytes(condition)}, UNHEX(?), UNHEX(?), UNHEX(?), UNHEX(?), UNHEX(?), UNHEX(?), ${delay})`,
      [...contentOf(message).map(asHex), delayMs === null ? dueAtMs : delayMs / 1000],
    );
    return { statements: [call], read: (resultOf) => returnedId(textRows(resultOf(call))[0]?.[0], message) };
  });
}

/** Writes the rows that the procedure would write. It takes only one message per call. */
export function enqueueAll(table: Table, given: CheckedMessage[], guard: Guard): Write<string[]> {
  const messages = assignIds(given);
  const keyed = messages
    .filter(({ idempotencyKey }) => idempotencyKey !== null)
    .map((message, number) => ({ ...message, payload: null, number }));
  const save = withoutRows("SET @posthaste_insert_id = LAST_INSERT_ID()");
  const restore = {
    ...withRows("SELECT LAST_INSERT_ID() AS reached, LAST_INSERT_ID(@posthaste_insert_id) AS restored"),
    isCleanup: true,
  };

  return refusingJsonLayout(table, messages, guard, (condition) => {
    const inserts: Statement[] = [];
    const nextCondition = (): string => (inserts.length === 0 ? condition : (guard.afterInsert ?? guard.condition));
    for (const chunk of chunks(keyed, CHUNK_BYTES)) inserts.push(insertKeys(table, chunk, nextCondition()));
    const keyInserts = [...inserts];
    for (const chunk of chunks(messages, CHUNK_BYTES)) inserts.push(insertMessages(table, chunk, nextCondition()));

    return {
      preparations: [save],
      statements: [...inserts, restore],
      read(resultOf) {
        try {
          keyInserts.forEach(resultOf);
        } catch (error) {
          if (mysqlErrorNumber(error) !== ER_DUP_ENTRY) throw error;
          const key = keyed[Number(textRows(resultOf(restore))[0]?.[0])]?.idempotencyKey;
          throw key ? new DuplicateKey(key) : error;
        }

        [save, ...inserts, restore].forEach(resultOf);
        return messages.map(({ id }) => id);
      },
    };
  });
}

/** Each row leaves its number in LAST_INSERT_ID(), which names a used key. A producer may not read the keys. */
function insertKeys(table: Table, messages: (CheckedMessage & { number: number })[], condition: string): Statement {
  const key = "CONCAT(UNHEX(?), LEFT(LAST_INSERT_ID(?), 0))";
  const rows = messages.map((_, index) => `(${index === 0 ? guardedBytes(condition, key) : key})`);
  return withoutRows(
    `INSERT INTO ${table.sql("key")} (idempotency_key) VALUES ${rows.join(", ")}`,
    messages.flatMap(({ number, idempotencyKey }) => [asHex(idempotencyKey), number]),
  );
}

function insertMessages(table: Table, messages: MessageWithId[], condition: string): Statement {
  const rows = [];
  const values = [];
  for (const [index, message] of messages.entries()) {
    const payload = message.payload ?? Buffer.from("null");
    const [due, ...dueValues] = dueTime(message);
    const id = index === 0 ? guardedBytes(condition) : "UNHEX(?)";
    // A JSON column refuses binary values.
    const body = isUtf8(payload) ? TEXT : "UNHEX(?)";
    rows.push(
      `(${id}, ${TEXT}, ${body}, ${TEXT}, ${TEXT}, ${TEXT}, ${TEXT}, UNHEX(?), ${due}, ${message.payload === null})`,
    );
    values.push(message.id.replaceAll("-", ""), ...contentOf({ ...message, payload }).map(asHex), ...dueValues);
  }

  return withoutRows(
    `INSERT INTO ${table.sql()} (id, event_type, payload, aggregate_type, aggregate_id, headers, content_type,
      idempotency_key, next_attempt_at, tombstone) VALUES ${rows.join(", ")}`,
    values,
  );
}

function dueTime({ delayMs, dueAtMs }: CheckedMessage): [sql: string, ...values: number[]] {
  const after = (microseconds: string): string => `UTC_TIMESTAMP(6) + INTERVAL ${microseconds} MICROSECOND`;
  if (delayMs !== null) return [after("CAST(? AS SIGNED)"), Math.ceil(delayMs * 1000)];
  if (dueAtMs === null) return ["NULL"];
  return [after(`NULLIF(GREATEST(CAST(? AS SIGNED) * 1000 - ${NOW_MICROSECONDS}, 0), 0)`), dueAtMs];
}

export function withdraw(table: Table, id: string, guard: Guard): Write<boolean> {
  // With the whole primary key, the DELETE locks no gap beside the row.
  const digits = id.replaceAll("-", "");
  const primaryKey = [digits, Math.floor(Number.parseInt(digits.slice(0, 12), 16) / 1000)];
  const row = `FROM ${table.sql()} WHERE id = UNHEX(?) AND created_ts = ?`;
  const withdrawable = "status = 0 AND attempt_count = 0 AND last_error IS NULL AND next_attempt_at > UTC_TIMESTAMP(6)";

  // Under REPEATABLE READ, a DELETE locks even a row that does not match, and the relay may have to settle that row.
  const check = withoutRows(
    `SELECT COUNT(id) INTO @posthaste_kept ${row} AND (${withdrawable}) IS NOT TRUE`,
    primaryKey,
  );
  const remove = withoutRows(
    `DELETE ${row} AND ${assertion("mysql", guard.condition)} AND @posthaste_kept = 0 AND (${withdrawable}) IS TRUE`,
    primaryKey,
  );
  return {
    preparations: [check],
    statements: [remove],
    read(resultOf) {
      resultOf(check);
      return isChanged(resultOf(remove).affected);
    },
  };
}

/** A binary parameter that fails its statement unless the condition holds. */
function guardedBytes(condition: string, bytes = "UNHEX(?)"): string {
  return `IF(${assertion("mysql", condition)}, ${bytes}, NULL)`;
}
