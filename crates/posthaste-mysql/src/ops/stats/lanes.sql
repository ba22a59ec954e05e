-- The lanes, and whether a live relay holds each.
SELECT l.lane, MAX(l.owner IS NOT NULL AND l.owner IN (SELECT r.id FROM {outbox_relay} r WHERE r.leased_until > NOW(6))) AS leased
FROM {outbox_lane} l WHERE l.lane >= 0 GROUP BY l.lane
