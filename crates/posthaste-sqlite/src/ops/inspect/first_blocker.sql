-- The first row that blocks a key before position ?3. It is delayed, due, or dead and parking its key.
SELECT seq, id
FROM main.{outbox} INDEXED BY {outbox_held}
WHERE aggregate_type = ?1 AND aggregate_id = ?2 AND aggregate_id <> '' AND next_attempt_at IS NOT NULL
  AND seq < ?3
ORDER BY seq
LIMIT 1
