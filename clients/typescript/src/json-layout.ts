// Keeps a MySQL outbox with a JSON payload column from rounding a number.

import { InvalidMessage } from "./errors.js";
import { STRING_OR_NUMBER } from "./json.js";
import type { Table } from "./names.js";
import { type Script, query } from "./script.js";

/** A double holds any number of up to 15 digits, unless it is extremely small. */
const MAYBE_INEXACT = /\d(?:[\d.]{15}|e-\d{3})/i;

/** Whether the payload, read as JSON, has a number that is neither a 64-bit integer nor a double. */
export function hasInexactNumber(payload: Buffer): boolean {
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

export function* refuseJsonLayout(table: Table): Script<void> {
  const columns = yield* query(`SHOW COLUMNS FROM ${table.sql()} LIKE 'payload'`);
  if (columns.some(([, type]) => type === "json")) {
    throw new InvalidMessage(
      "the outbox has MySQL's JSON layout, which would round a number in this payload; " +
        "send the number as a string, or use an outbox with the binary layout",
    );
  }
}
