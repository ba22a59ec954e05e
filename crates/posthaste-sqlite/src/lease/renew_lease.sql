-- Renews a relay's lease and stores its report, or registers the relay on its first call.
INSERT INTO main.{outbox_relay} (id, name, leased_until, started_at, destinations, unrouted, report)
VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7)
ON CONFLICT (id) DO UPDATE SET name = excluded.name, leased_until = excluded.leased_until,
    destinations = excluded.destinations, unrouted = excluded.unrouted, report = excluded.report
