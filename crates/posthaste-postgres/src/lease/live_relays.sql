-- The relays whose lease has not expired. Operators run this on an outbox that lacks relay-health, so to_jsonb reads the report.
SELECT r.id, r.name, r.destinations, (extract(epoch FROM r.leased_until - now()) * 1000000)::bigint AS lease_left,
       (extract(epoch FROM r.leased_until) * 1000000)::bigint AS expiry,
       to_jsonb(r) ->> 'report' AS report
FROM {outbox_relay} r WHERE r.leased_until > now() ORDER BY r.started_at, r.id
