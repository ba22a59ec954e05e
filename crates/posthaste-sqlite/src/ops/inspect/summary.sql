-- The columns that a list shows. All are stored before the payload.
SELECT seq, id, status, event_type, aggregate_type, aggregate_id, attempts, created_at, next_attempt_at, status_at,
    last_error, idempotency_key
FROM main.{outbox} WHERE seq = ?1
