// Validates a message before any SQL is sent, so that a refusal leaves the transaction usable.

import { DuplicateKey, InvalidMessage, PayloadTooLarge } from "./errors.js";
import { type Id, asBuffer, checkKey, checkName, checkText, checkWellFormed, idAsText, kindOf } from "./fields.js";
import { isJsonType, serialize, validate } from "./json.js";
import { traceHeaders } from "./trace.js";

const MAX_HEADER_BYTES = 64 * 1024;
const MAX_DELAY_MS = 3660 * 24 * 60 * 60 * 1000;
const PROPERTIES = [
  "eventType",
  "payload",
  "aggregate",
  "headers",
  "idempotencyKey",
  "delayMs",
  "dueAt",
  "contentType",
];
const TIME_WITH_ZONE = /^(\d{4}-\d\d-(\d\d))[T ]\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d(:?\d\d)?)$/i;

/** A message to enqueue. */
export interface Message {
  /** What happened, such as `order.paid`. */
  eventType: string;
  /** Bytes and strings are sent unchanged, and other values as JSON. `null` or no payload makes a tombstone. */
  payload?: unknown;
  /** The ordering key, such as `["order", 7]`. Messages without one are unordered. */
  aggregate?: readonly [type: string, id: Id] | null | undefined;
  /** Headers to publish with the message. The current trace context is added. */
  headers?: Readonly<Record<string, string>> | null | undefined;
  /** Identifies this event, and is published as its id. */
  idempotencyKey?: Id | null | undefined;
  /** The milliseconds before publishing. Later messages of the same aggregate wait too. */
  delayMs?: number | null | undefined;
  /** When to publish, by the database's clock, instead of `delayMs`. A string must be in ISO 8601, with its zone. */
  dueAt?: Date | string | null | undefined;
  /** Replaces the default for the payload's type. */
  contentType?: string | null | undefined;
}

export interface CheckedMessage {
  eventType: string;
  payload: Buffer | null;
  aggregateType: string;
  aggregateId: string;
  headers: string | null;
  contentType: string | null;
  idempotencyKey: string | null;
  delayMs: number | null;
  /** The milliseconds since 1970. */
  dueAtMs: number | null;
}

export function checkMessages(messages: Iterable<Message>, maxPayloadBytes: number): CheckedMessage[] {
  if (typeof messages !== "object" || !messages?.[Symbol.iterator]) {
    throw new InvalidMessage(`the messages must be an array or another iterable, not ${kindOf(messages)}`);
  }

  const checked = Array.from(messages, (message, index) => {
    try {
      return checkMessage(message, maxPayloadBytes);
    } catch (error) {
      if (error instanceof InvalidMessage) error.message = `messages[${index}]: ${error.message}`;
      throw error;
    }
  });

  const keys = new Set<string>();
  for (const key of checked.flatMap(({ idempotencyKey }) => idempotencyKey ?? [])) {
    if (keys.has(key)) throw new DuplicateKey(key);
    keys.add(key);
  }
  return checked;
}

export function checkMessage(message: Message, maxPayloadBytes: number): CheckedMessage {
  checkProperties(message);
  const { aggregate = null, headers, idempotencyKey = null, delayMs, contentType: givenType = null } = message;
  const eventType = checkName("eventType", message.eventType);
  const [aggregateType, aggregateId] = aggregate === null ? ["", ""] : checkAggregate(aggregate);

  const [payload, defaultType] = encodePayload(message.payload);
  if (payload !== null && payload.length > maxPayloadBytes) {
    throw new PayloadTooLarge(
      `payload has ${payload.length} bytes, more than the limit of ${maxPayloadBytes} (maxPayloadBytes)`,
    );
  }

  if (givenType !== null) {
    checkName("contentType", givenType, { mayBeEmpty: true });
    if (payload !== null && isJsonType(givenType)) validate(payload);
  }

  return {
    eventType,
    payload,
    aggregateType,
    aggregateId,
    headers: encodeHeaders(headers ?? {}),
    contentType: givenType ?? defaultType,
    idempotencyKey: idempotencyKey === null ? null : checkKey("idempotencyKey", idempotencyKey),
    delayMs: checkDelay(delayMs ?? 0),
    dueAtMs: checkDueAt(message),
  };
}

/** A misspelled property would silently remove a guarantee. */
function checkProperties(message: Message): void {
  if (kindOf(message) !== "Object") {
    throw new InvalidMessage(`the message must be an object with an eventType, not ${kindOf(message)}`);
  }
  const unknown = Object.keys(message).find((name) => !PROPERTIES.includes(name));
  if (unknown !== undefined) {
    throw new InvalidMessage(`a message has no property ${JSON.stringify(unknown)}; use ${PROPERTIES.join(", ")}`);
  }
}

function checkAggregate(aggregate: unknown): [string, string] {
  if (!Array.isArray(aggregate) || aggregate.length !== 2) {
    throw new InvalidMessage('aggregate must be a type and an id, as in ["order", 7]');
  }
  const id = checkName("aggregate id", idAsText("aggregate id", aggregate[1]), { mayBeEmpty: true });
  const type = checkName("aggregate type", aggregate[0], { mayBeEmpty: id === "" });
  return [type, id];
}

function encodePayload(payload: unknown): [bytes: Buffer | null, defaultType: string | null] {
  if (payload === undefined || payload === null) return [null, null];
  if (typeof payload === "string") {
    return [Buffer.from(checkWellFormed("payload", payload)), "text/plain; charset=utf-8"];
  }

  const bytes = asBuffer(payload);
  return bytes ? [bytes, "application/octet-stream"] : [Buffer.from(serialize(payload)), "application/json"];
}

/** Returns the headers and the current trace context as a JSON object. */
function encodeHeaders(headers: Readonly<Record<string, string>>): string | null {
  if (kindOf(headers) !== "Object") throw new InvalidMessage(`headers must be a plain object, not ${kindOf(headers)}`);

  let size = 0;
  for (const [name, value] of Object.entries(headers)) {
    size += Buffer.byteLength(checkName("a header name", name));
    size += Buffer.byteLength(checkText(`header ${JSON.stringify(name)}`, value));
  }
  if (size > MAX_HEADER_BYTES) throw new InvalidMessage(`headers have ${size} bytes, more than ${MAX_HEADER_BYTES}`);

  const hasOwnTrace = Object.keys(headers).some((name) => name.toLowerCase() === "traceparent");
  const json = JSON.stringify({ ...headers, ...(hasOwnTrace ? {} : traceHeaders()) });
  return json === "{}" ? null : json;
}

function checkDelay(delayMs: number): number | null {
  if (!Number.isFinite(delayMs)) throw new InvalidMessage("delayMs must be a finite number");
  if (delayMs > MAX_DELAY_MS) {
    throw new InvalidMessage("delayMs is longer than ten years; pass a duration, not a timestamp");
  }
  return delayMs > 0 ? delayMs : null;
}

function checkDueAt({ dueAt = null, delayMs = null }: Message): number | null {
  if (dueAt === null) return null;
  if (delayMs !== null) throw new InvalidMessage("a message can have delayMs or dueAt, but not both");

  const time = kindOf(dueAt) === "Date" ? Number(dueAt) : parseTime(dueAt);
  if (Number.isNaN(time)) {
    throw new InvalidMessage("dueAt must be a valid Date, or a time with its zone, such as 2030-01-31T09:00:00Z");
  }
  if (time - Date.now() > MAX_DELAY_MS) throw new InvalidMessage("dueAt is more than ten years away");
  return Math.max(time, 0);
}

function parseTime(text: unknown): number {
  const [whole, date, day] = (typeof text === "string" && TIME_WITH_ZONE.exec(text)) || [];
  // JavaScript would take February 30 for a day in March.
  if (!whole || !date || new Date(date).getUTCDate() !== Number(day)) return NaN;
  return Date.parse(whole.replace(/[+-]\d\d$/, "$&:00"));
}
