-- The expired idempotency keys among ?1, from the number ?3 and after ?4 keys. They are stored in insertion order, so no
-- others are examined.
SELECT seq, idempotency_key FROM (SELECT * FROM main.{outbox_key} NOT INDEXED WHERE seq >= ?3 ORDER BY seq LIMIT ?1 OFFSET ?4)
WHERE created_at < ?2
