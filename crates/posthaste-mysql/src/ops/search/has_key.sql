-- Whether an idempotency key is in use. It is one lookup in the primary key, and reads no message.
SELECT 1 FROM {outbox_key} WHERE idempotency_key = :key
