-- The remaining columns of one row, by primary key.
SELECT id, event_type, attempts, created_at, content_type, headers, idempotency_key, status_at, payload
FROM main.{outbox} WHERE seq = ?1
