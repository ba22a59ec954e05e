-- Deletes one dead row, and returns whether it parked its key. It repeats the conditions, because the row may have
-- changed since it was found.
DELETE FROM main.{outbox} WHERE seq = ?1 AND status = -1 AND status_at < ?2 RETURNING next_attempt_at IS NOT NULL
