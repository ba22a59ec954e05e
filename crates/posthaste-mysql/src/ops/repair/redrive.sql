-- Makes locked dead rows pending again. A message that was cancelled before it was due is scheduled again. The error is
-- assigned last, because later assignments may see the new values.
UPDATE {outbox} t FORCE INDEX (PRIMARY)
SET :history
    status = 0, attempt_count = 0, parked = 0, processed_at = NULL,
    next_attempt_at = IF(last_error LIKE 'cancelled by an operator, due at ____-__-__ %',
                         IF(CAST(SUBSTRING_INDEX(last_error, ' ', -2) AS DATETIME(6)) > NOW(6),
                            CAST(SUBSTRING_INDEX(last_error, ' ', -2) AS DATETIME(6)), NULL), NULL),
    last_error = IF(last_error LIKE 'cancelled by an operator, due at %', NULL, last_error)
WHERE (id, created_ts) IN (:rows) AND status = -1
