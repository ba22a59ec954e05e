// Messages as a consumer or a test reads them.

import { decodeUtf8 } from "./fields.js";
import { parse } from "./json.js";

type Fields<T> = Omit<T, "text" | "json">;

abstract class Content {
  readonly eventType: string;
  /** The type and id that form the ordering key, or `null` for an unordered message. */
  readonly aggregate: readonly [type: string, id: string] | null;
  readonly headers: Readonly<Record<string, string>>;
  /** The bytes that were enqueued, or `null` for a tombstone. */
  readonly payload: Buffer | null;
  readonly contentType: string | null;

  constructor(fields: Fields<Content>) {
    this.eventType = fields.eventType;
    this.aggregate = fields.aggregate;
    this.headers = fields.headers;
    this.payload = fields.payload;
    this.contentType = fields.contentType;
  }

  /** Decodes the payload as UTF-8. Throws for a tombstone or for other bytes. */
  text(): string {
    if (this.payload === null) throw new TypeError("the message is a tombstone, which has no payload");
    return decodeUtf8(this.payload);
  }

  /** Parses the payload as JSON. An integer beyond 2^53 becomes a bigint, so that it is not rounded. */
  json<T = unknown>(): T {
    return parse(this.text()) as T;
  }
}

/**
 * A message that a webhook delivered. The names in `headers` are in lower case.
 *
 * The signature of a single message covers only `id` and the bytes of `payload`. That of a batch covers every field.
 */
export class WebhookEvent extends Content {
  /** The message id: by default the idempotency key, or else the UUID. It is the same in each delivery. */
  readonly id: string;
  /** The outbox's name, if the relay serves several. An id is unique only within its outbox. */
  readonly outbox: string | null;

  constructor(fields: Fields<WebhookEvent>) {
    super(fields);
    this.id = fields.id;
    this.outbox = fields.outbox;
  }
}

/** A message in the outbox's table. */
export class EnqueuedMessage extends Content {
  /** The UUID that `enqueue` returned. */
  readonly id: string;
  readonly idempotencyKey: string | null;
  /** When a delayed message may be published. */
  readonly dueAt: Date | null;

  constructor(fields: Fields<EnqueuedMessage>) {
    super(fields);
    this.id = fields.id;
    this.idempotencyKey = fields.idempotencyKey;
    this.dueAt = fields.dueAt;
  }
}
