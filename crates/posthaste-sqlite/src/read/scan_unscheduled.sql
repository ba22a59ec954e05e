-- The unscheduled rows in position order. It reads only the columns that decide whether a row is skipped. The index is
-- named because SQLite would otherwise scan a table that was analysed while empty, including its processed rows.
SELECT seq, aggregate_type, aggregate_id
FROM main.{outbox} INDEXED BY {outbox_ready}
WHERE status = 0 AND next_attempt_at IS NULL AND seq > ?1 AND seq <= ?2
ORDER BY seq
