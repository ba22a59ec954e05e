-- Makes a processed row pending. It is scheduled, so that the table itself keeps later rows of its key from overtaking it.
UPDATE main.{outbox} SET status = 0, status_at = ?2, next_attempt_at = ?2, attempts = 0, last_error = NULL
WHERE seq = ?1 AND status = 1
