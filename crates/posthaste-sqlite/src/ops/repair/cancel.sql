-- Dead-letters a pending row without parking its key.
UPDATE main.{outbox} SET status = -1, status_at = ?2, next_attempt_at = NULL, last_error = ?3 WHERE seq = ?1 AND status = 0
