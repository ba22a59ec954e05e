-- Changes every lane's revision. The lanes are locked in order, as a settle and a renewal lock them.
WITH lane AS MATERIALIZED (
    SELECT lane FROM {outbox_lane} WHERE lane >= 0 ORDER BY lane, destination FOR NO KEY UPDATE
), revised AS (
    UPDATE {outbox_lane} l SET revision = l.revision + 1
    WHERE l.destination = 'default' AND l.lane = ANY (ARRAY(SELECT lane FROM lane))
)
SELECT count(pg_notify({channel}, '')) FROM {outbox_wake} WHERE idle
