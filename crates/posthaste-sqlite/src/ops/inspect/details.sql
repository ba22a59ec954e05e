-- The columns that a summary omits, including the payload.
SELECT content_type, headers, idempotency_key, payload FROM main.{outbox} WHERE seq = ?1
