-- Makes a lease end after one more period, if it still has the expiry from live_relays.sql. A locked row is being
-- renewed, and is skipped.
UPDATE (
    SELECT r.id FROM {outbox_relay} r WHERE r.id = :relay LIMIT 1 FOR UPDATE SKIP LOCKED
) locked_row STRAIGHT_JOIN {outbox_relay} holder FORCE INDEX (PRIMARY) ON holder.id = locked_row.id
SET holder.leased_until = NOW(6) + INTERVAL :period MICROSECOND
WHERE TIMESTAMPDIFF(MICROSECOND, '1970-01-01', holder.leased_until) = :expiry
