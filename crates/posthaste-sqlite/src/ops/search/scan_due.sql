-- The scheduled rows in a range that are due at the time ?13.
SELECT * FROM main.{outbox} INDEXED BY {outbox_waiting} WHERE status = 0 AND next_attempt_at <= ?13 AND seq BETWEEN ?1 AND ?2
