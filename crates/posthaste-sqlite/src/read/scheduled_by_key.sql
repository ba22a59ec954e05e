-- The scheduled rows of the key (?1, ?2) after position ?3, and whether each is due at ?4. A key that is not valid text
-- is taken from the row ?5 instead.
SELECT seq, status = 0 AND next_attempt_at <= ?4 AS is_due
FROM main.{outbox} INDEXED BY {outbox_held}
WHERE aggregate_type = CASE WHEN ?5 IS NULL THEN ?1 ELSE (SELECT aggregate_type FROM main.{outbox} WHERE seq = ?5) END
  AND aggregate_id = CASE WHEN ?5 IS NULL THEN ?2 ELSE (SELECT aggregate_id FROM main.{outbox} WHERE seq = ?5) END
  AND aggregate_id <> '' AND next_attempt_at IS NOT NULL AND seq > ?3
ORDER BY seq
