import type { CheckedMessage } from "../message.js";

/** What a message takes in a statement, apart from its content. */
const ROW_BYTES = 200;

/** The first seven arguments of `outbox_enqueue`, in its order. */
export function contentOf(message: CheckedMessage): (string | Buffer | null)[] {
  const { eventType, payload, aggregateType, aggregateId, headers, contentType, idempotencyKey } = message;
  return [eventType, payload, aggregateType, aggregateId, headers, contentType, idempotencyKey];
}

/** Divides messages between statements. A message that exceeds the limit gets its own statement. */
export function chunks<M extends CheckedMessage>(messages: M[], maxBytes: number, maxMessages = Infinity): M[][] {
  const all: M[][] = [];
  let bytes = 0;
  for (const message of messages) {
    const size = contentOf(message).reduce((sum, value) => sum + Buffer.byteLength(value ?? ""), ROW_BYTES);
    const last = all.at(-1);
    if (last && last.length < maxMessages && bytes + size <= maxBytes) {
      last.push(message);
      bytes += size;
    } else {
      all.push([message]);
      bytes = size;
    }
  }
  return all;
}
