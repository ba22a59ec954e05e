-- Settles a scheduled row, which unblocks the later rows of its key.
UPDATE main.{outbox} SET status = 1, status_at = ?3, next_attempt_at = NULL
WHERE seq = ?1 AND (id = ?2 OR ?2 IS NULL) AND status = 0
