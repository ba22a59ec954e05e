-- The remaining columns of one row, by primary key.
SELECT id, event_type, attempts, created_at, content_type, headers, idempotency_key, status_at, payload,
       CASE WHEN next_attempt_at IS NOT NULL AND last_error IS NOT NULL THEN next_attempt_at END AS retry_due
FROM main.{outbox} WHERE seq = ?1
