-- Pauses a destination from a time on, or lets it go on, unless it is so already.
UPDATE main.{outbox_destination} SET paused_at = ?2 WHERE name = ?1 AND (paused_at IS NULL) = (?2 IS NOT NULL)
