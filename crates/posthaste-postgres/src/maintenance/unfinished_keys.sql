-- The expired keys of purge_keys.sql that a pending or dead message has, in a table with the index on the keys. No other
-- index serves this form of the condition on the status.
SELECT idempotency_key AS key FROM {outbox}
WHERE idempotency_key = ANY (ARRAY(SELECT key FROM expired)) AND status IN (0, -1)
