-- Finds free lanes and locks every row that conflicts with them, for acquire_lanes.sql. Rows that are already locked
-- are being renewed, settled or acquired, and are skipped. Acquiring a lane for any destination locks its `default`
-- row, so two relays never acquire the same lane concurrently.
--
-- $1 the relay; $2, $3 the destinations, and the number of lanes wanted for each; $4, $5 lanes and destinations to
-- exclude.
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
