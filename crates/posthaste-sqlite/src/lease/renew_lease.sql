-- Renews a relay's lease, or registers the relay on its first call.
INSERT INTO main.{outbox_relay} (id, name, leased_until, started_at, destinations, unrouted)
VALUES (?1, ?2, ?3, ?4, ?5, ?6)
ON CONFLICT (id) DO UPDATE SET name = excluded.name, leased_until = excluded.leased_until,
    destinations = excluded.destinations, unrouted = excluded.unrouted
