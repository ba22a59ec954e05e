-- The unscheduled pending rows in a range.
SELECT * FROM main.{outbox} INDEXED BY {outbox_ready} WHERE status = 0 AND next_attempt_at IS NULL AND seq BETWEEN ?1 AND ?2
