-- The rest of insert.sql.
FROM main.{outbox} WHERE seq = ?1
ON CONFLICT DO NOTHING
