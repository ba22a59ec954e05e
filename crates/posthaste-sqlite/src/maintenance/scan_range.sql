-- A bounded range of the primary key, to search for expired rows: an index on processed rows would slow every settle.
-- Rows are in `created_at` order unless a clock went backwards.
SELECT seq, status = 1 AS can_expire, status_at, created_at
FROM main.{outbox} NOT INDEXED
WHERE seq > ?1
ORDER BY seq
LIMIT ?2
