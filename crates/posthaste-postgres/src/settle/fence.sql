-- Locks in order those of the lanes $2 that the relay $1 still holds with the tokens $3. settle.sql explains why.
fence AS MATERIALIZED (
    SELECT l.lane, l.token FROM {outbox_lane} l
    WHERE l.lane = ANY ($2) AND l.owner = $1
      AND ((l.lane, l.token) IN (SELECT * FROM unnest($2, $3))) IS TRUE
    ORDER BY l.lane, l.destination FOR SHARE
)
