// The ids of messages, which are UUIDs of version 7.

import { randomUUID } from "node:crypto";

import { DuplicateKey, InvalidMessage, PosthasteError } from "./errors.js";
import type { CheckedMessage } from "./message.js";

const UUID = /^([0-9a-f]{8})-?([0-9a-f]{4})-?([0-9a-f]{4})-?([0-9a-f]{4})-?([0-9a-f]{12})$/i;

export interface MessageWithId extends CheckedMessage {
  id: string;
}

/** The ids ascend, because a MySQL outbox without a sequence orders the rows of one statement by id. */
export function assignIds(messages: CheckedMessage[]): MessageWithId[] {
  const time = Date.now().toString(16).padStart(12, "0");
  const prefix = `${time.slice(0, 8)}-${time.slice(8)}-7`;
  const endings = messages.map(() => randomUUID().slice(prefix.length)).sort();
  return messages.map((message, index) => ({ id: prefix + endings[index], ...message }));
}

/** Returns the id in its usual form. */
export function checkId(id: unknown): string {
  if (typeof id !== "string" || !UUID.test(id)) {
    throw new InvalidMessage("the message id must be the UUID that enqueue returned");
  }
  return id.replace(UUID, "$1-$2-$3-$4-$5").toLowerCase();
}

/** Checks the id that the database returned for a message. A result of another shape must never pass for a success. */
export function returnedId(id: unknown, { idempotencyKey }: CheckedMessage): string {
  if (id === null && idempotencyKey !== null) throw new DuplicateKey(idempotencyKey);
  if (typeof id !== "string" || !UUID.test(id)) {
    throw new PosthasteError("the database returned no message id; roll the transaction back");
  }
  return id;
}
