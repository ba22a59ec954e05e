-- Restores missing lane rows. Tokens start at the current time, so that none that a relay still holds is reused.
INSERT IGNORE INTO {outbox_lane} (lane, destination, token)
SELECT l.lane, d.name, (d.number << 48) + TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6)) DIV 1000
FROM (SELECT name, number FROM {outbox_destination} UNION SELECT _binary 'default', 0) d CROSS JOIN (:lanes) l
WHERE l.lane >= 0 OR d.name = 'default'
