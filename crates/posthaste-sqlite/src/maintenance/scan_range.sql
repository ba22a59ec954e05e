-- A bounded range of the primary key, to search for expired rows: an index on settled rows would slow every settle.
-- Rows are in `created_at` order unless a clock went backwards.
SELECT seq, status, status_at, created_at, CASE status WHEN -1 THEN next_attempt_at IS NOT NULL ELSE 0 END AS parks_key
FROM main.{outbox} NOT INDEXED
WHERE seq > ?1
ORDER BY seq
LIMIT ?2
