-- The position, aggregate id and due time of the scheduled pending rows, in due order.
SELECT seq, aggregate_id, next_attempt_at
FROM main.{outbox} INDEXED BY {outbox_waiting}
WHERE status = 0 AND next_attempt_at IS NOT NULL
ORDER BY next_attempt_at
