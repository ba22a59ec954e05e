-- Acquires or renews the maintenance lease, unless another relay holds it. It expires independently of the relay's
-- lease.
UPDATE main.{outbox_lane} SET token = token + (owner IS NOT ?1), owner = ?1, leased_until = ?2
WHERE lane = -1 AND (owner IS NULL OR owner = ?1 OR leased_until IS NULL OR leased_until <= ?3)
