-- The pending rows in a range. Scheduled rows have no index by position, so their index is read completely.
SELECT * FROM main.{outbox} INDEXED BY {outbox_ready} WHERE status = 0 AND next_attempt_at IS NULL AND seq BETWEEN ?1 AND ?2
UNION ALL
SELECT * FROM main.{outbox} INDEXED BY {outbox_waiting} WHERE status = 0 AND next_attempt_at IS NOT NULL AND seq BETWEEN ?1 AND ?2
