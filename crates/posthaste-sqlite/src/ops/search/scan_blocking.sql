-- The scheduled rows of one key in a range. A producer may have stored either part of the key as a blob.
SELECT * FROM main.{outbox} INDEXED BY {outbox_held}
WHERE aggregate_type IN (?3, CAST(?3 AS BLOB)) AND aggregate_id IN (?4, CAST(?4 AS BLOB)) AND aggregate_id <> ''
  AND next_attempt_at IS NOT NULL AND status = 0 AND seq BETWEEN ?1 AND ?2
