-- Whether an idempotency key is in use. It is one lookup in the primary key, and reads no message.
SELECT FROM {outbox_key} WHERE key = $1
