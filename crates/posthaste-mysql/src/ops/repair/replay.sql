-- Makes locked processed rows pending. They are scheduled, so that the table itself keeps later rows from overtaking them.
UPDATE {outbox} FORCE INDEX (PRIMARY)
SET status = 0, attempt_count = 0, next_attempt_at = NOW(6), parked = 0, processed_at = NULL, last_error = NULL
WHERE (id, created_ts) IN (:rows)
