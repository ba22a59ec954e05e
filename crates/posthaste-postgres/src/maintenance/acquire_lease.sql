-- Acquires or renews the maintenance lease. A concurrent attempt waits for the row lock, and then finds the lease held.
-- A lease that would outlast the new one by five minutes needs a live holder, because the clock may have stepped back.
UPDATE {outbox_lane} SET owner = $1, token = token + CASE WHEN owner = $1 THEN 0 ELSE 1 END,
    leased_until = now() + $2 * interval '1 microsecond'
WHERE lane = -1 AND (owner = $1 OR owner IS NULL OR leased_until IS NULL OR leased_until <= now()
    OR leased_until > now() + $2 * interval '1 microsecond' + interval '5 minutes'
        AND NOT EXISTS (SELECT FROM {outbox_relay} r WHERE r.id = owner AND r.leased_until > now()))
RETURNING 1
