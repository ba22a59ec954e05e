// Rules for the text fields of a message or an inbox entry. They match those of the Rust library.

import { types } from "node:util";

import { InvalidMessage } from "./errors.js";

const MAX_NAME_CHARACTERS = 128;
const MAX_KEY_BYTES = 255;
const UTF8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

export type Id = string | number | bigint;

/** The built-in kind of a value, such as `Object`, `Map` or `Undefined`. Unlike `instanceof`, it works in Jest. */
export function kindOf(value: unknown): string {
  return Object.prototype.toString.call(value).slice("[object ".length, -1);
}

/** A view of binary data, or `undefined` for any other value. */
export function asBuffer(value: unknown): Buffer | undefined {
  if (ArrayBuffer.isView(value)) return Buffer.from(value.buffer, value.byteOffset, value.byteLength);
  return types.isAnyArrayBuffer(value) ? Buffer.from(value) : undefined;
}

export function decodeUtf8(bytes: Uint8Array): string {
  return UTF8.decode(bytes);
}

export function checkWellFormed(field: string, value: string): string {
  if (!value.isWellFormed()) {
    throw new InvalidMessage(`${field} contains a lone surrogate, which UTF-8 cannot represent`);
  }
  return value;
}

/** Returns a string that every database stores unchanged. */
export function checkText(field: string, value: unknown): string {
  if (typeof value !== "string") throw new InvalidMessage(`${field} must be a string, not ${kindOf(value)}`);
  if (value.includes("\0")) throw new InvalidMessage(`${field} contains a NUL character, which is not allowed`);
  return checkWellFormed(field, value);
}

export function checkName(field: string, value: unknown, { mayBeEmpty = false } = {}): string {
  const text = checkText(field, value);
  if (text === "" && !mayBeEmpty) throw new InvalidMessage(`${field} is empty`);

  // A character takes one or two code units.
  const start = text.slice(0, 2 * MAX_NAME_CHARACTERS + 1);
  if (text.length > MAX_NAME_CHARACTERS && Array.from(start).length > MAX_NAME_CHARACTERS) {
    throw new InvalidMessage(`${field} has more than ${MAX_NAME_CHARACTERS} characters`);
  }
  return text;
}

export function idAsText(field: string, value: unknown): string {
  if (typeof value === "string" || typeof value === "bigint" || Number.isSafeInteger(value)) return String(value);

  const given = typeof value === "number" ? value : kindOf(value);
  throw new InvalidMessage(`${field} must be a string, a safe integer or a bigint, not ${given}`);
}

export function checkKey(field: string, value: unknown): string {
  const text = checkText(field, idAsText(field, value));
  const size = Buffer.byteLength(text);
  if (size === 0 || size > MAX_KEY_BYTES) {
    throw new InvalidMessage(`${field} must have 1 to ${MAX_KEY_BYTES} bytes, not ${size}`);
  }
  return text;
}
