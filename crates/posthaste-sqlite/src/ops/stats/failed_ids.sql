-- The ?1 scheduled rows that are due soonest, with the id of each that has failed.
SELECT CASE WHEN last_error IS NOT NULL THEN id END
FROM main.{outbox} INDEXED BY {outbox_waiting} WHERE status = 0 AND next_attempt_at IS NOT NULL
ORDER BY next_attempt_at LIMIT ?1
