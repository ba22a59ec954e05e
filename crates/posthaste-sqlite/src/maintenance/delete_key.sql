-- Deletes an idempotency key by its number, unless a new key has reused that number since it was read.
DELETE FROM main.{outbox_key} WHERE seq = ?1 AND created_at < ?2
