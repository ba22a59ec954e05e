-- Restores missing lane and wake rows. Tokens start at the current time, so that none that a relay still holds is
-- reused.
INSERT INTO {outbox_lane} (lane, destination, token)
SELECT l.lane, d.name, (d.number::bigint << 48) + (extract(epoch FROM now()) * 1000)::bigint
FROM (SELECT name, number FROM {outbox_destination} UNION SELECT 'default', 0) d
CROSS JOIN generate_series(-1, {lane_count:} - 1) AS l(lane)
WHERE l.lane >= 0 OR d.name = 'default'
ON CONFLICT DO NOTHING;
INSERT INTO {outbox_wake} DEFAULT VALUES ON CONFLICT DO NOTHING;
