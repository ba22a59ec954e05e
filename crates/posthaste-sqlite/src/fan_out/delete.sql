-- Deletes a row that has been copied.
DELETE FROM main.{outbox} WHERE seq = ?1
