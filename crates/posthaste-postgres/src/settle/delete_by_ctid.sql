-- As mark_by_ctid.sql, but deletes the records.
WITH fence AS MATERIALIZED (
    SELECT l.lane, l.token FROM {outbox_lane} l
    WHERE l.lane = ANY ($2) AND l.owner = $1
      AND ((l.lane, l.token) IN (SELECT * FROM unnest($2, $3))) IS TRUE
    ORDER BY l.lane, l.destination FOR SHARE
)
DELETE FROM {outbox} t
WHERE (SELECT count(*) FROM fence) = cardinality($2) AND {matches_ctids:t}
