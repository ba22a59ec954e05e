-- Dead-letters a pending row without parking its key. A scheduled row keeps its due time in its error, for redrive.sql.
UPDATE main.{outbox} SET status = -1, status_at = ?2, next_attempt_at = NULL,
    last_error = iif(next_attempt_at > ?2 AND attempts = 0 AND last_error IS NULL, ?3 || ', due at ' || next_attempt_at, ?3)
WHERE seq = ?1 AND status = 0
