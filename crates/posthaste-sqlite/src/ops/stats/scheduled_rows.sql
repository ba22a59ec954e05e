-- The scheduled pending rows, in due order.
SELECT seq, aggregate_id, next_attempt_at AS due_at, last_error IS NOT NULL OR attempts > 0 AS was_tried
FROM main.{outbox} INDEXED BY {outbox_waiting}
WHERE status = 0 AND next_attempt_at IS NOT NULL
ORDER BY next_attempt_at
