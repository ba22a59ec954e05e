-- Makes locked processed rows pending. They are scheduled, so that the table itself keeps later rows from overtaking them.
-- Their first due time is an odd microsecond, by which relays tell a replay from earlier deliveries.
UPDATE {outbox} t FORCE INDEX (PRIMARY)
SET :history
    status = 0, attempt_count = 0, parked = 0, last_error = NULL,
    next_attempt_at = NOW(6) - INTERVAL 1 - MICROSECOND(NOW(6)) % 2 MICROSECOND,
    processed_at = NOW(6) - INTERVAL 1 - MICROSECOND(NOW(6)) % 2 MICROSECOND
WHERE (id, created_ts) IN (:rows)
