-- The unscheduled pending rows, in position order.
SELECT seq, aggregate_id, created_at AS due_at
FROM main.{outbox} INDEXED BY {outbox_ready}
WHERE status = 0 AND next_attempt_at IS NULL
ORDER BY seq
