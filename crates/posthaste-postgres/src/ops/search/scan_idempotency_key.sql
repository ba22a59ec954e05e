-- The rows with one idempotency key, by the optional index. They are few, so there is no range.
SELECT {entry_columns:t} FROM {outbox} t
WHERE t.idempotency_key = $5 AND {scan_filter:t}
