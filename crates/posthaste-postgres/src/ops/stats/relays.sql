-- The relays, with the number of lanes that each holds and the time left on its lease.
-- A waiting relay is left out once it has stopped writing its row; see waiting.rs in the core.
SELECT r.id, r.name, (SELECT count(DISTINCT l.lane) FROM {outbox_lane} l WHERE l.owner = r.id AND l.lane >= 0) AS lanes,
       (extract(epoch FROM r.leased_until - now()) * 1000000)::bigint AS lease_left, r.destinations, r.unrouted
FROM {outbox_relay} r
WHERE r.destinations <> ARRAY['(waiting)'] OR r.leased_until > now() - interval '3615 seconds'
ORDER BY r.started_at, r.id
