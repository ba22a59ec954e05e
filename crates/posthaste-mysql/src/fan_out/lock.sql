-- Locks messages whatever their status, so that the later statements agree on which are pending. An INSERT takes its
-- sequence numbers before it reads, so it must not be the statement that waits for another transfer.
--
-- The join starts with the keys and looks each one up, so it touches no other row.
SELECT COUNT(t.id) FROM (:keys) v STRAIGHT_JOIN {outbox} t FORCE INDEX (PRIMARY) ON t.id = v.id AND t.created_ts = v.created_ts
FOR UPDATE
