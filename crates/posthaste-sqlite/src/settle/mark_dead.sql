-- Dead-letters a row. It parks its key if `next_attempt_at` is set.
UPDATE main.{outbox} SET status = -1, status_at = ?3, attempts = ?4, last_error = ?5, next_attempt_at = ?6
WHERE seq = ?1 AND (id = ?2 OR ?2 IS NULL) AND status = 0
