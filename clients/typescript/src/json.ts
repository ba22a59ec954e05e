// Serializes, parses and validates JSON payloads.

import { InvalidMessage } from "./errors.js";
import { decodeUtf8, kindOf } from "./fields.js";

const MAX_DEPTH = 500;

/**
 * Returns what `JSON.stringify` would, except that a bigint keeps its digits. Refuses a value that `JSON.stringify`
 * would drop, or turn into `null` or `{}`. Only a property that is `undefined` is left out.
 */
export function serialize(payload: unknown): string {
  return isPlain(payload, 0) ? JSON.stringify(payload) : write(payload, "payload", []);
}

/** Whether a value has only JSON's own types. For those, `JSON.stringify` is exact, and much faster than `write`. */
function isPlain(value: unknown, depth: number): boolean {
  if (typeof value === "string") return value.isWellFormed();
  if (value === null || typeof value === "boolean" || Number.isFinite(value)) return true;
  if (typeof value !== "object" || depth >= MAX_DEPTH || "toJSON" in value) return false;

  if (Array.isArray(value)) return value.findIndex((item) => !isPlain(item, depth + 1)) === -1;
  if (Object.getPrototypeOf(value) !== Object.prototype) return false;
  for (const name in value) {
    if (!name.isWellFormed() || !isPlain(value[name as keyof object], depth + 1)) return false;
  }
  return true;
}

function write(given: unknown, key: string, parents: object[]): string {
  const value = convert(given, key);
  if (typeof value === "string") {
    if (!value.isWellFormed()) throw refusal(key, "has a lone surrogate, which is half of a character");
    return JSON.stringify(value);
  }
  if (value === null || typeof value === "boolean" || typeof value === "bigint" || Number.isFinite(value)) {
    return String(value);
  }

  if (typeof value === "number") throw refusal(key, `is ${value}`);
  if (typeof value !== "object" || !(Array.isArray(value) || kindOf(value) === "Object")) {
    throw refusal(key, `has the type ${kindOf(value)}; convert it first`);
  }
  if (isOpaque(value)) throw refusal(key, "is an instance without public fields; convert it first");
  if (parents.includes(value)) throw refusal(key, "contains itself");
  if (parents.length >= MAX_DEPTH) throw refusal(key, "is nested too deeply");

  parents.push(value);
  const json = Array.isArray(value) ? writeArray(value, parents) : writeObject(value, parents);
  parents.pop();
  return json;
}

/** Whether an instance of a class would become `{}`, as one with only private fields does. */
function isOpaque(value: object): boolean {
  const prototype: unknown = Object.getPrototypeOf(value);
  const isInstance = !Array.isArray(value) && prototype !== null && Object.getPrototypeOf(prototype) !== null;
  return isInstance && Object.keys(value).length === 0;
}

/** Applies `toJSON`, which dates and decimal types have. */
function convert(value: unknown, key: string): unknown {
  const toJSON = (value as { toJSON?: unknown } | null | undefined)?.toJSON;
  if (typeof toJSON !== "function" || ArrayBuffer.isView(value)) return value;

  const converted: unknown = toJSON.call(value, key);
  if (converted === null) throw refusal(key, "would become null, as an invalid date does");
  return converted;
}

function writeArray(items: unknown[], parents: object[]): string {
  // Unlike `map`, `Array.from` also visits the holes of a sparse array.
  const written = Array.from(items, (item, index) => write(item, String(index), parents));
  return `[${written.join(",")}]`;
}

function writeObject(object: object, parents: object[]): string {
  const members = [];
  for (const [name, value] of Object.entries(object)) {
    if (value !== undefined) members.push(`${write(name, name, parents)}:${write(value, name, parents)}`);
  }
  return `{${members.join(",")}}`;
}

function refusal(key: string, problem: string): InvalidMessage {
  return new InvalidMessage(`the payload cannot be serialized as JSON: the value of ${JSON.stringify(key)} ${problem}`);
}

/** Returns what `JSON.parse` would, except that an integer beyond 2^53 becomes a bigint. */
export function parse(text: string): unknown {
  // A reviver makes parsing much slower.
  return /\d{16}/.test(text) ? JSON.parse(text, restoreInteger) : JSON.parse(text);
}

function restoreInteger(_name: string, value: unknown, context?: { source?: string }): unknown {
  const source = context?.source ?? "";
  return !Number.isSafeInteger(value) && /^-?\d+$/.test(source) ? BigInt(source) : value;
}

/** Whether a content type is JSON, such as `application/json` or `application/ld+json; charset=utf-8`. */
export function isJsonType(contentType: string): boolean {
  return /(^|\/|[^/]\+)json$/.test(mediaType(contentType));
}

/** A content type in lower case, without its parameters. */
export function mediaType(contentType: string): string {
  return contentType.replace(/;.*/s, "").trim().toLowerCase();
}

/** Checks that the bytes are one JSON value in UTF-8. */
export function validate(payload: Buffer): void {
  try {
    JSON.parse(decodeUtf8(payload));
  } catch (error) {
    // The rest of the parser's message can quote the payload.
    const position = / at position \d+/.exec(String(error))?.[0] ?? "";
    throw new InvalidMessage(`content type is JSON but the payload is not valid JSON${position}`);
  }
}
