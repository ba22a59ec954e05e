-- Pauses or resumes a destination. It matches no row if the destination is already in that state.
UPDATE {outbox_destination} SET paused_at = IF(:paused, NOW(6), NULL) WHERE name = :name AND (paused_at IS NOT NULL) <> :paused
