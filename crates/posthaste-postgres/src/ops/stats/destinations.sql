-- The destinations, with the number of live relays that serve each and the lanes that those hold for it.
SELECT d.name, (extract(epoch FROM now() - d.paused_at) * 1000000)::bigint AS paused_for,
       (SELECT count(*) FROM {outbox_relay} r WHERE r.leased_until > now() AND d.name = ANY (r.destinations)) AS relays,
       (SELECT count(*) FROM {outbox_lane} l JOIN {outbox_relay} r ON r.id = l.owner
        WHERE l.destination = d.name AND l.lane >= 0 AND r.leased_until > now()) AS lanes
FROM {outbox_destination} d ORDER BY d.name
