-- Whether a message is pending. Locks nothing.
SELECT 1 FROM {outbox} FORCE INDEX (PRIMARY) WHERE id = :id AND created_ts = :created_ts AND status = 0
