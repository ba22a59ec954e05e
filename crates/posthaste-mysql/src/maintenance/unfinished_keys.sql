-- Those of the idempotency keys that a pending or dead message has. Without the index on the keys, the status index leaves
-- out the published rows. Locks nothing.
SELECT DISTINCT idempotency_key FROM {outbox} WHERE idempotency_key IN (:keys) AND status IN (0, -1)
