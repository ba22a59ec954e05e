-- Renews the lease and stores the relay's report, by writing one row.
INSERT INTO {outbox_relay} AS r (id, name, leased_until, destinations, unrouted, report)
VALUES ($1, $2, now() + $3 * interval '1 microsecond', $4, $5, $6)
ON CONFLICT (id) DO UPDATE SET name = excluded.name, leased_until = excluded.leased_until,
    destinations = excluded.destinations, unrouted = excluded.unrouted, report = excluded.report
