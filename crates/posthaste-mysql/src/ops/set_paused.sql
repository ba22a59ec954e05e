-- Pauses a destination, or lets it go on, unless it is so already.
UPDATE {outbox_destination} SET paused_at = IF(:paused, NOW(6), NULL) WHERE name = :name AND (paused_at IS NOT NULL) <> :paused
