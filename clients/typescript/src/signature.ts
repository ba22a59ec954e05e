// Verifies the symmetric (`v1`) signatures of Standard Webhooks.

import { createHmac, timingSafeEqual } from "node:crypto";

import { InvalidWebhook } from "./errors.js";
import { asBuffer, kindOf } from "./fields.js";
import type { HeaderMap } from "./headers.js";

export type Secret = string | Uint8Array | readonly (string | Uint8Array)[];

/** `openssl` and `base64` wrap a long secret. The rest is too short to be a secret itself. */
const WRAPPED = /(?<=[A-Za-z0-9+/]{64})\s+(?=[A-Za-z0-9+/=]{4,28}(?![\w+/=]))/g;

/** Decodes one or more secrets, in the formats of the relay's `secret` and `secret_file`. */
export function decodeSecrets(secret: Secret): Buffer[] {
  const words = [secret].flat().flatMap((entry) => {
    const text = typeof entry === "string" ? entry : asBuffer(entry)?.toString();
    if (text === undefined) throw new TypeError(`a webhook secret must be a string, not ${kindOf(entry)}`);
    return text.replace(WRAPPED, "").match(/[^\s,"']+/g) ?? [];
  });

  if (words.length === 0) throw new RangeError("the webhook secret is empty");
  return words.map(decodeSecret);
}

function decodeSecret(secret: string): Buffer {
  const encoded = /^(?:whsec_)?([A-Za-z0-9+/]{32,86})=*$/.exec(secret)?.[1];
  if (encoded === undefined || encoded.length % 4 === 1) {
    throw new RangeError("a webhook secret must be whsec_ followed by the Base64 of 24 to 64 bytes");
  }
  return Buffer.from(encoded, "base64");
}

/** Checks that the request is recent, and that one of its signatures was made with one of the keys. */
export function verify(body: Buffer, headers: HeaderMap, keys: Buffer[], toleranceMs: number): void {
  const id = required(headers, "webhook-id");
  const timestamp = required(headers, "webhook-timestamp");
  const signatures = required(headers, "webhook-signature").match(/(?<![^\s,])v1,[A-Za-z0-9+/=]+/g) ?? [];

  if (!/^\d{1,15}$/.test(timestamp)) throw new InvalidWebhook("webhook-timestamp is not a Unix time in seconds");
  const differenceMs = Math.abs(Date.now() - Number(timestamp) * 1000);
  if (differenceMs > toleranceMs) {
    const seconds = Math.round(differenceMs / 1000);
    throw new InvalidWebhook(`webhook-timestamp differs from this machine's clock by ${seconds} s`);
  }

  for (const key of keys) {
    const digest = createHmac("sha256", key).update(`${id}.${timestamp}.`).update(body).digest("base64");
    if (signatures.some((signature) => isEqual(signature, `v1,${digest}`))) return;
  }
  throw new InvalidWebhook("no signature matches; check the secret, and pass the body exactly as it was received");
}

function required(headers: HeaderMap, name: string): string {
  const value = headers.get(name);
  if (!value) throw new InvalidWebhook(`the request has no ${name} header`);
  return value;
}

function isEqual(given: string, expected: string): boolean {
  return given.length === expected.length && timingSafeEqual(Buffer.from(given), Buffer.from(expected));
}
