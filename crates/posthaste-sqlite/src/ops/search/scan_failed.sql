-- The pending rows in a range that have failed. They have no index, so this reads all scheduled rows.
SELECT * FROM main.{outbox} INDEXED BY {outbox_waiting}
WHERE status = 0 AND next_attempt_at IS NOT NULL AND last_error IS NOT NULL AND seq BETWEEN ?1 AND ?2
