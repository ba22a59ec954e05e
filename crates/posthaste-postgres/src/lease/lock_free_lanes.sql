-- Finds free lanes, and locks all rows that have to do with them, to take them in the next statement. Rows that somebody has
-- locked are being renewed, settled or taken, and are left alone. Whoever takes a lane, for whatever destination, locks its row
-- of `default`, so that two never take the same at once.
--
-- $1 the relay; $2, $3 destinations, and how many lanes are wanted for each; $4, $5 lanes and destinations not to take.
WITH held AS MATERIALIZED (
    SELECT lane, destination FROM {outbox_lane}
    WHERE owner = $1 OR owner IN (SELECT id FROM {outbox_relay} WHERE leased_until > now())
), free AS MATERIALIZED (
    SELECT f.* FROM unnest($2, $3) AS w(destination, max_lanes) CROSS JOIN LATERAL (
        SELECT l.lane, l.destination FROM {outbox_lane} l
        WHERE l.destination = w.destination AND l.lane >= 0 AND NOT {lane_conflict:held}
          AND (l.lane, l.destination) NOT IN (SELECT * FROM unnest($4, $5))
        ORDER BY l.lane LIMIT w.max_lanes
    ) f
)
SELECT l.lane, l.destination FROM {outbox_lane} l WHERE {lane_conflict:free} FOR UPDATE OF l SKIP LOCKED
