// Keeps a MySQL outbox with a JSON payload column from rounding a number.

import { type Guard, withRows } from "./adapter.js";
import { InvalidMessage } from "./errors.js";
import type { CheckedMessage } from "./message.js";
import type { Table } from "./names.js";
import { asHex, textRows } from "./script.js";
import type { Write } from "./write.js";

const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"?|-?\d+(?:\.\d+)?(?:e[+-]?\d+)?/gis;

/** A double holds any number of up to 15 digits, unless it is extremely small. */
const MAYBE_INEXACT = /\d(?:[\d.]{15}|e-\d{3})/i;

/** Whether the payload, read as JSON, has a number that is neither a 64-bit integer nor a double. */
function hasInexactNumber(payload: Buffer): boolean {
  const text = payload.toString("latin1");
  if (!MAYBE_INEXACT.test(text)) return false;
  return (text.match(STRING_OR_NUMBER) ?? []).some((token) => !token.startsWith('"') && !isExact(token));
}

function isExact(number: string): boolean {
  if (!/^-?\d+$/.test(number)) return significantDigits(number) === significantDigits(String(Number(number)));
  return number.length <= 20 && -(2n ** 63n) <= BigInt(number) && BigInt(number) < 2n ** 64n;
}

function significantDigits(number: string): string | undefined {
  return /[1-9](\d*[1-9])?/.exec(number.replace(/\.|e.*/gi, ""))?.[0];
}

/** Plans a write whose condition also fails if the outbox would round a number. */
export function refusingJsonLayout<T>(
  table: Table,
  messages: CheckedMessage[],
  guard: Guard,
  plan: (condition: string) => Write<T>,
): Write<T> {
  if (!messages.some(({ payload }) => payload && hasInexactNumber(payload))) return plan(guard.condition);

  const literal = (name: string): string => `_utf8mb4 X'${asHex(name)}'`;
  const jsonColumn = withRows(
    `SELECT 1 FROM information_schema.COLUMNS WHERE COLUMN_NAME = 'payload' AND DATA_TYPE = 'json'
      AND TABLE_SCHEMA = ${table.schema === null ? "DATABASE()" : literal(table.schema)}
      AND TABLE_NAME = ${literal(table.name)}`,
  );
  const { preparations = [], statements, read } = plan(`(${guard.condition}) AND NOT EXISTS (${jsonColumn.sql})`);

  return {
    preparations: [jsonColumn, ...preparations],
    statements,
    read(resultOf) {
      if (textRows(resultOf(jsonColumn)).length === 0) return read(resultOf);
      throw new InvalidMessage(
        "the outbox has MySQL's JSON layout, which would round a number in this payload; " +
          "send the number as a string, or use an outbox with the binary layout",
      );
    },
  };
}
