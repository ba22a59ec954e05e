-- As repair/discard.sql, for rows that were dead-lettered more than $3 microseconds ago. Locked rows are left for the next
-- purge.
WITH lane AS MATERIALIZED (
    SELECT lane FROM {outbox_lane} WHERE lane = ANY ($2) ORDER BY lane, destination FOR NO KEY UPDATE
), picked AS MATERIALIZED (
    SELECT t.id, t.lane, t.next_attempt_at IS NOT NULL AND t.aggregate_id <> '' AS parks_key
    FROM {outbox} t
    WHERE t.id = ANY ($1) AND (t.status = -1) IS TRUE AND (SELECT count(*) FROM lane) >= 0
      AND t.processed_at < now() - $3 * interval '1 microsecond'
    ORDER BY t.id FOR UPDATE OF t SKIP LOCKED
), changed AS (
    DELETE FROM {outbox} t USING picked p WHERE t.id = ANY (ARRAY[p.id])
    RETURNING p.lane, p.parks_key
), revised AS (
    UPDATE {outbox_lane} l SET revision = l.revision + 1
    WHERE l.destination = 'default' AND l.lane IN (SELECT lane FROM changed WHERE parks_key)
)
SELECT count(*) AS changed, (SELECT count(pg_notify({channel}, '')) FROM {outbox_wake} WHERE idle) AS notified FROM changed
