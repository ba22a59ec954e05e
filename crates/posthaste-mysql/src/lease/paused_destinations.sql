-- What operators paused.
SELECT name FROM {outbox_destination} WHERE paused_at IS NOT NULL
