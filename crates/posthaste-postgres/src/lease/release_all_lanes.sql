-- Releases all of the relay's lanes, and its maintenance lease.
WITH held AS MATERIALIZED (
    SELECT lane, destination FROM {outbox_lane} WHERE owner = $1 ORDER BY lane, destination FOR UPDATE
)
UPDATE {outbox_lane} l SET owner = NULL, token = l.token + 1, leased_until = NULL FROM held h
WHERE l.lane = h.lane AND l.destination = h.destination
