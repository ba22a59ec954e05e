-- Expired idempotency keys, oldest first, from the time :start in microseconds and after :skip keys. Locks nothing: they
-- are deleted by primary key.
SELECT idempotency_key, TIMESTAMPDIFF(MICROSECOND, '1970-01-01', created_at) AS position FROM {outbox_key}
WHERE created_at >= CAST('1970-01-01' AS DATETIME(6)) + INTERVAL :start MICROSECOND
  AND created_at < NOW(6) - INTERVAL :age MICROSECOND
ORDER BY created_at, idempotency_key LIMIT :skip, :limit
