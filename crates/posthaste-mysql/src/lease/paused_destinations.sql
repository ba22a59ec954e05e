-- The destinations that an operator has paused.
SELECT name FROM {outbox_destination} WHERE paused_at IS NOT NULL
