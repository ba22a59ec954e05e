/** The base class of the package's errors. Errors of the database driver are passed on unchanged. */
export class PosthasteError extends Error {
  override name = "PosthasteError";
}

/** The message breaks a rule. Nothing was enqueued, and the transaction is still usable. */
export class InvalidMessage extends PosthasteError {
  override name = "InvalidMessage";
}

/** The payload exceeds the outbox's `maxPayloadBytes`. */
export class PayloadTooLarge extends InvalidMessage {
  override name = "PayloadTooLarge";
}

/** The idempotency key was already used. After `enqueue`, the transaction is still usable. After `enqueueAll`, roll back. */
export class DuplicateKey extends PosthasteError {
  override name = "DuplicateKey";

  constructor(readonly key: string) {
    super(`the idempotency key ${JSON.stringify(key)} was already used, so this message was not enqueued`);
  }
}

/** The statement would not be part of the caller's transaction. Nothing was written. */
export class NoTransaction extends PosthasteError {
  override name = "NoTransaction";
}

/** The request has no valid signature, is too old, or is malformed. Answer it with 401. */
export class InvalidWebhook extends PosthasteError {
  override name = "InvalidWebhook";
}
