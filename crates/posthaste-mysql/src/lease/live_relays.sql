-- The relays whose lease has not expired. Operators run this on an outbox that lacks relay-health, so `*` reads the
-- report. Locks nothing.
SELECT r.*, TIMESTAMPDIFF(MICROSECOND, NOW(6), r.leased_until) AS lease_left,
       TIMESTAMPDIFF(MICROSECOND, '1970-01-01', r.leased_until) AS expiry
FROM {outbox_relay} r WHERE r.leased_until > NOW(6) ORDER BY r.started_at, r.id
