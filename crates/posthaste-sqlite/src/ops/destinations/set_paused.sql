-- Pauses a destination at ?2, or resumes it if ?2 is NULL. Changes no row if it is already in that state.
UPDATE main.{outbox_destination} SET paused_at = ?2 WHERE name = ?1 AND (paused_at IS NULL) = (?2 IS NOT NULL)
