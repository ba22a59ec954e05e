-- The scheduled rows in a range. They have no index by position, so their index is read completely.
SELECT * FROM main.{outbox} INDEXED BY {outbox_waiting} WHERE status = 0 AND next_attempt_at IS NOT NULL AND seq BETWEEN ?1 AND ?2
