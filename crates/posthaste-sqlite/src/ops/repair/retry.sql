-- Makes a delayed or failed row due. It stays scheduled, and therefore keeps blocking its key.
UPDATE main.{outbox} SET next_attempt_at = ?2
WHERE seq = ?1 AND status = 0 AND next_attempt_at IS NOT NULL AND (next_attempt_at > ?2 OR last_error IS NOT NULL)
