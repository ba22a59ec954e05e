-- Dead-letters locked pending rows without parking their keys. A scheduled row keeps its due time in its error, for
-- redrive.sql. The error is assigned before the other columns, because later assignments may see the new values.
UPDATE {outbox} t FORCE INDEX (PRIMARY)
SET :history
    last_error = IF(next_attempt_at > NOW(6) AND attempt_count = 0 AND last_error IS NULL,
                    CONCAT(:error, ', due at ', next_attempt_at), :error),
    status = -1, parked = 0, next_attempt_at = NULL, processed_at = NOW(6)
WHERE (id, created_ts) IN (:rows)
