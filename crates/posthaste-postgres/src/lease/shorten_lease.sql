-- Makes the lease of relay $1 end in $3 microseconds, if it still has the expiry $2 from live_relays.sql. A locked row is
-- being renewed, and is skipped.
UPDATE {outbox_relay} SET leased_until = now() + $3 * interval '1 microsecond'
WHERE id = (
    SELECT id FROM {outbox_relay} WHERE id = $1 AND (extract(epoch FROM leased_until) * 1000000)::bigint = $2
    FOR UPDATE SKIP LOCKED
)
