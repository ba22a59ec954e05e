-- The rows with one idempotency key in a range, by the optional index.
SELECT * FROM main.{outbox} INDEXED BY {outbox_by_idempotency_key} WHERE idempotency_key = ?5 AND seq BETWEEN ?1 AND ?2
