// Reads the headers of a webhook request, in the forms that web frameworks provide.

import { isUtf8 } from "node:buffer";

type Value = string | readonly string[] | undefined;

/** The headers of a Node.js request, or the `Headers` of a Fetch request. */
export type RequestHeaders =
  Readonly<Record<string, Value>> | { forEach(visit: (value: string, name: string) => void): void };

export type HeaderMap = ReadonlyMap<string, string>;

const CLOUD_EVENTS = /^ce-(specversion|id|source|type|time|subject|partitionkey|traceparent|tracestate)$/;
const TRANSPORT = new Set([
  "authorization",
  "connection",
  "content-length",
  "content-type",
  "host",
  "transfer-encoding",
  "webhook-id",
  "webhook-signature",
  "webhook-timestamp",
  "x-outbox-aggregate-key",
  "x-outbox-aggregate-type",
  "x-outbox-attempt",
  "x-outbox-event-type",
  "x-outbox-message-id",
  "x-outbox-name",
  "x-outbox-tombstone",
]);

export function readHeaders(headers: RequestHeaders): HeaderMap {
  const pairs: [string, string][] = [];
  function add(values: Value, name: string): void {
    for (const value of [values ?? []].flat()) pairs.push([name, decode(String(value))]);
  }

  if (typeof headers.forEach === "function") {
    headers.forEach(add);
  } else {
    for (const [name, values] of Object.entries(headers)) add(values as Value, name);
  }
  return lowerCaseHeaders(pairs);
}

/** Puts the names in lower case. The values of a repeated name are joined, as in HTTP. */
export function lowerCaseHeaders(pairs: [string, string][]): Map<string, string> {
  const headers = new Map<string, string>();
  for (const [givenName, value] of pairs) {
    const name = givenName.toLowerCase();
    headers.set(name, headers.has(name) ? `${headers.get(name)}, ${value}` : value);
  }
  return headers;
}

/** The relay sends UTF-8, which Node.js decodes as Latin-1. */
function decode(value: string): string {
  const bytes = Buffer.from(value, "latin1");
  return bytes.toString("latin1") === value && isUtf8(bytes) ? bytes.toString() : value;
}

/** Undoes percent-encoding. Unlike `decodeURIComponent`, it keeps a `%` that starts no escape. */
export function percentDecode(text: string): string {
  return text.replace(/(%[0-9a-f]{2})+/gi, (escapes) => Buffer.from(escapes.replaceAll("%", ""), "hex").toString());
}

/** Removes the headers that the relay and its HTTP client have added. */
export function messageHeaders(request: HeaderMap): Record<string, string> {
  function wasAdded(name: string, value: string): boolean {
    if (name === "accept") return value === "*/*";
    if (name === "user-agent") return value.startsWith("posthaste/");
    if (CLOUD_EVENTS.test(name)) return hasRelaysCloudEvent(request);
    return TRANSPORT.has(name);
  }
  return Object.fromEntries(Array.from(request).filter(([name, value]) => !wasAdded(name, value)));
}

/** The relay puts the message id into `ce-id`. It encodes an id with control characters twice. */
function hasRelaysCloudEvent(request: HeaderMap): boolean {
  const eventId = percentDecode(request.get("ce-id") ?? "");
  return [eventId, percentDecode(eventId)].includes(percentDecode(request.get("webhook-id") ?? ""));
}
