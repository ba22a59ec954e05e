-- Dead-letters a message whose JSON the server cannot send, even in parts.
UPDATE {outbox} FORCE INDEX (PRIMARY)
SET status = -1, parked = 0, next_attempt_at = NULL, processed_at = NOW(6), last_error = :error
WHERE id = :id AND status = 0
