-- Makes a delayed row due, and with ?3 any failed row. It stays scheduled, and therefore keeps blocking its key.
UPDATE main.{outbox} SET next_attempt_at = ?2
WHERE seq = ?1 AND status = 0 AND next_attempt_at IS NOT NULL AND (next_attempt_at > ?2 OR ?3 AND last_error IS NOT NULL)
