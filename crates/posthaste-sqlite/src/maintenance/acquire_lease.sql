-- Acquires or renews the maintenance lease, unless another relay holds it. It expires independently of the relay's
-- lease.
-- A lease that would outlast the new one by five minutes needs a live holder, because the clock may have stepped back.
UPDATE main.{outbox_lane} SET token = token + (owner IS NOT ?1), owner = ?1, leased_until = ?2
WHERE lane = -1 AND (owner IS NULL OR owner = ?1 OR leased_until IS NULL OR leased_until <= ?3
    OR leased_until > ?2 + 5 * 60 * 1000
        AND NOT EXISTS (SELECT 1 FROM main.{outbox_relay} r WHERE r.id = owner AND r.leased_until > ?3))
