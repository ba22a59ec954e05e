-- Locks messages whatever their status, so that the later statements agree on which are pending. An INSERT takes its
-- sequence numbers before it reads, so it must not be the statement that waits for another transfer.
SELECT COUNT(*) FROM {outbox} FORCE INDEX (PRIMARY) WHERE (id, created_ts) IN (:rows) FOR UPDATE
