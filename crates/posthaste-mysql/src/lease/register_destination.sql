-- Registers a destination that no relay has served before. If another destination takes its number concurrently, the
-- next renewal registers it.
INSERT INTO {outbox_destination} (name, number)
SELECT :name, IF(:name = 'default', 0, COALESCE(MAX(d.number), 0) + 1) FROM {outbox_destination} d
ON DUPLICATE KEY UPDATE paused_at = paused_at
