-- The destinations, each with its number of live relays and of lanes that they hold for it.
SELECT d.name, TIMESTAMPDIFF(MICROSECOND, d.paused_at, NOW(6)) AS paused_for,
       (SELECT COUNT(*) FROM {outbox_relay} r WHERE r.leased_until > NOW(6) AND FIND_IN_SET(d.name, r.destinations)) AS relays,
       (SELECT COUNT(*) FROM {outbox_lane} l WHERE l.destination = d.name AND l.lane >= 0
        AND l.owner IN (SELECT r.id FROM {outbox_relay} r WHERE r.leased_until > NOW(6))) AS lanes
FROM {outbox_destination} d ORDER BY d.name
