-- Dead-letters locked pending rows without parking their keys.
UPDATE {outbox} FORCE INDEX (PRIMARY)
SET status = -1, parked = 0, next_attempt_at = NULL, processed_at = NOW(6), last_error = :error
WHERE (id, created_ts) IN (:rows)
