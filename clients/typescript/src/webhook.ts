// Turns a request from the relay into events.

import { decodeBatch } from "./batch.js";
import { WebhookEvent } from "./event.js";
import { asBuffer, kindOf } from "./fields.js";
import { type HeaderMap, type RequestHeaders, messageHeaders, percentDecode, readHeaders } from "./headers.js";
import { mediaType } from "./json.js";
import { type Secret, decodeSecrets, verify } from "./signature.js";

export interface WebhookOptions {
  /** How much the request's timestamp may differ from this machine's clock. Default: five minutes. */
  toleranceMs?: number | undefined;
}

/**
 * Verifies a request from the relay, and returns its events in order.
 *
 * @param body The body exactly as it was received.
 * @param headers All headers of the request.
 * @param secret The signing secret, the content of the relay's `secret_file`, or a list of secrets during a rotation.
 * @throws {InvalidWebhook} The request has no valid signature, is too old, or is malformed.
 * @throws {RangeError} The secret is empty or malformed.
 */
export function parseWebhook(
  body: Uint8Array | ArrayBuffer | string | undefined,
  headers: RequestHeaders,
  secret: Secret,
  { toleranceMs = 5 * 60 * 1000 }: WebhookOptions = {},
): WebhookEvent[] {
  if (!(toleranceMs >= 0)) throw new RangeError("toleranceMs must be a non-negative number");
  const keys = decodeSecrets(secret);
  const request = readHeaders(headers);
  const rawBody = readBody(body, request);

  verify(rawBody, request, keys, toleranceMs);
  return isBatch(request) ? decodeBatch(rawBody) : [decodeSingle(rawBody, request)];
}

function readBody(body: unknown, request: HeaderMap): Buffer {
  const bytes = typeof body === "string" ? Buffer.from(body) : asBuffer(body);
  if (bytes) return bytes;

  // Frameworks give an empty request, such as a tombstone, no body or an empty object.
  const length = request.get("content-length");
  const hasNoBody = Object.keys(body ?? {}).length === 0 && length === undefined && !request.has("transfer-encoding");
  if (length === "0" || hasNoBody) return Buffer.alloc(0);

  throw new TypeError(
    `the body must be the request's raw bytes, not ${kindOf(body)}; ` +
      "in Express, use express.raw({ type: () => true }) before express.json()",
  );
}

function isBatch(request: HeaderMap): boolean {
  // A single message can have the content type of a batch, or a key that looks like a batch's id.
  if (request.has("x-outbox-message-id")) return false;
  const hasBatchType = mediaType(request.get("content-type") ?? "") === "application/cloudevents-batch+json";
  return hasBatchType || /^batch_[\w-]{43}$/.test(request.get("webhook-id") ?? "");
}

function decodeSingle(body: Buffer, request: HeaderMap): WebhookEvent {
  function decoded(name: string): string {
    return percentDecode(request.get(name) ?? "");
  }

  // The key of an adopted table may have no type.
  const type = decoded("x-outbox-aggregate-type");
  const key = decoded("x-outbox-aggregate-key");
  const aggregateId = type && key.startsWith(`${type}/`) ? key.slice(type.length + 1) : key;

  // The header is not signed, so it cannot override a signed payload.
  const isTombstone = body.length === 0 && request.get("x-outbox-tombstone") === "true";
  return new WebhookEvent({
    id: decoded("webhook-id"),
    eventType: decoded("x-outbox-event-type"),
    aggregate: aggregateId ? [type, aggregateId] : null,
    headers: messageHeaders(request),
    payload: isTombstone ? null : body,
    contentType: request.get("content-type") || null,
    outbox: decoded("x-outbox-name") || null,
  });
}
