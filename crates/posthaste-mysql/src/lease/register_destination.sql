-- Notes a destination that no relay served before. If another one takes its number at the same moment, it is noted with the next
-- renewal.
INSERT INTO {outbox_destination} (name, number)
SELECT :name, IF(:name = 'default', 0, COALESCE(MAX(d.number), 0) + 1) FROM {outbox_destination} d
ON DUPLICATE KEY UPDATE paused_at = paused_at
