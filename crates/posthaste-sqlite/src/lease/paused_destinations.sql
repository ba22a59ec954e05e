-- The names of the paused destinations.
SELECT name FROM main.{outbox_destination} WHERE paused_at IS NOT NULL
