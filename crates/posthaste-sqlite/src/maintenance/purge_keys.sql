-- Deletes expired idempotency keys. They are stored in insertion order, so only the first ?1 are examined.
DELETE FROM main.{outbox_key}
WHERE seq IN (SELECT seq FROM main.{outbox_key} NOT INDEXED ORDER BY seq LIMIT ?1) AND created_at < ?2
