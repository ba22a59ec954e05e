// The command line of both producers.
import { parseArgs } from "node:util";

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    delay: { type: "string", default: "0" },
    "request-id": { type: "string" },
    rollback: { type: "boolean", default: false },
  },
});

export const url = process.env.DATABASE_URL ?? "";
export const notes = positionals;
export const delaySeconds = Number(values.delay);
export const rollback = values.rollback;

/** @param {number} index The position of a note. */
export const idempotencyKey = (index) => (values["request-id"] ? `${values["request-id"]}/${index}` : null);

if (!url || notes.length === 0 || !Number.isFinite(delaySeconds)) {
  console.error("usage: DATABASE_URL=... node postgres.mjs|mysql.mjs [--delay SECONDS] [--request-id ID] [--rollback] NOTE...");
  process.exit(2);
}
