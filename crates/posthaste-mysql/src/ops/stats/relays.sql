-- The relays, and how many lanes each holds. lease_left is in microseconds.
-- A waiting relay is left out once it has stopped writing its row; see waiting.rs in the core.
SELECT r.id, r.name, TIMESTAMPDIFF(MICROSECOND, NOW(6), r.leased_until) AS lease_left, r.destinations, r.unrouted,
       (SELECT COUNT(DISTINCT l.lane) FROM {outbox_lane} l WHERE l.owner = r.id AND l.lane >= 0) AS lanes
FROM {outbox_relay} r
WHERE r.destinations <> '(waiting)' OR r.leased_until > NOW(6) - INTERVAL 3615 SECOND
ORDER BY r.started_at, r.id
