-- Replaces the history of the row at a position.
UPDATE main.{outbox} SET posthaste_history = ?2 WHERE seq = ?1
