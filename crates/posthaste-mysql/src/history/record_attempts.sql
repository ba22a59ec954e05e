-- Adds an entry to each row that still has its attempt count, and was not cancelled. The join starts with the attempts,
-- and finds each row by primary key.
UPDATE (:attempts) v STRAIGHT_JOIN {outbox} t FORCE INDEX (PRIMARY) ON t.id = v.id AND t.created_ts = v.created_ts
SET :prepend
WHERE t.attempt_count = v.attempts AND CAST(CONVERT(t.last_error USING utf8mb4) AS BINARY) <> :cancelled
