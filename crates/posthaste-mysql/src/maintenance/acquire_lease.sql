-- Acquires or renews the maintenance lease, which is the row of lane -1. A concurrent relay waits for the row, and then
-- finds it taken.
-- A lease that would outlast the new one by five minutes needs a live holder, because the clock may have stepped back.
UPDATE {outbox_lane} FORCE INDEX (PRIMARY) SET token = token + IF(owner <=> :relay, 0, 1), owner = :relay,
    leased_until = NOW(6) + INTERVAL :duration MICROSECOND
WHERE lane = -1 AND (owner = :relay OR owner IS NULL OR leased_until IS NULL OR leased_until <= NOW(6)
    OR leased_until > NOW(6) + INTERVAL :duration MICROSECOND + INTERVAL 5 MINUTE
        AND NOT EXISTS (SELECT 1 FROM {outbox_relay} r WHERE r.id = owner AND r.leased_until > NOW(6)))
