-- Those of the idempotency keys that delete_keys.sql has skipped.
SELECT idempotency_key FROM {outbox_key} WHERE idempotency_key IN (:keys)
