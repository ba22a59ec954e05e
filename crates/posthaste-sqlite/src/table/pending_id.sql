-- The stored id of a pending row.
SELECT id FROM main.{outbox} WHERE seq = ?1 AND status = 0
