-- Releases lanes. $1 the relay; $2, $3 the lanes and their destinations.
WITH released AS MATERIALIZED (
    SELECT lane, destination FROM {outbox_lane}
    WHERE owner = $1 AND lane >= 0 AND ((lane, destination) IN (SELECT * FROM unnest($2, $3))) IS TRUE
    ORDER BY lane, destination FOR UPDATE
)
UPDATE {outbox_lane} l SET owner = NULL, token = l.token + 1 FROM released g
WHERE l.lane = g.lane AND l.destination = g.destination
