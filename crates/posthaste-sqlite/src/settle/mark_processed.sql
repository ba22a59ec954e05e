-- Settles an unscheduled row. It does not assign `next_attempt_at`, so SQLite skips the indexes on that column. The row
-- keeps its length and is overwritten in place.
UPDATE main.{outbox} SET status = 1, status_at = ?3
WHERE seq = ?1 AND (id = ?2 OR ?2 IS NULL) AND status = 0 AND next_attempt_at IS NULL
