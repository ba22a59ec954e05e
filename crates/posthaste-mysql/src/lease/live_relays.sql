-- The relays whose lease has not expired, or a row of NULLs. `*` includes the report if its column exists. Locks nothing.
SELECT r.*, TIMESTAMPDIFF(MICROSECOND, NOW(6), r.leased_until) AS lease_left,
       TIMESTAMPDIFF(MICROSECOND, '1970-01-01', r.leased_until) AS expiry
FROM (SELECT 1) AS one_row LEFT JOIN {outbox_relay} r ON r.leased_until > NOW(6) ORDER BY r.started_at, r.id
