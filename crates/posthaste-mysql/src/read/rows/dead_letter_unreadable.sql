-- Dead-letters a message whose JSON the server cannot send, even in parts, and parks its key.
UPDATE {outbox} FORCE INDEX (PRIMARY)
SET status = -1, parked = OCTET_LENGTH(aggregate_id) > 0, next_attempt_at = IF(OCTET_LENGTH(aggregate_id) > 0, NOW(6), NULL),
    processed_at = NOW(6), last_error = :error
WHERE id = :id AND status = 0
