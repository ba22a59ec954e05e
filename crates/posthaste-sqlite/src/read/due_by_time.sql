-- The rows that are due at ?3, after the cursor (?1, ?2). A row value comparison would seek by time only and then step
-- over every row with that time, so the rest of those rows has its own branch. The branches are merged without a sort.
SELECT seq, aggregate_type, aggregate_id, next_attempt_at
FROM main.{outbox} INDEXED BY {outbox_waiting}
WHERE status = 0 AND next_attempt_at IS NOT NULL AND next_attempt_at = ?1 AND seq > ?2 AND ?1 <= ?3
UNION ALL
SELECT seq, aggregate_type, aggregate_id, next_attempt_at
FROM main.{outbox} INDEXED BY {outbox_waiting}
WHERE status = 0 AND next_attempt_at IS NOT NULL AND next_attempt_at > ?1 AND next_attempt_at <= ?3
ORDER BY next_attempt_at, seq
