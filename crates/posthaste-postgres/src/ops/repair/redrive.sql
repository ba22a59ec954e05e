-- Makes the dead rows $1 pending again. Their lanes $2 are locked first and in order, as in a settle. The lanes'
-- revisions are incremented in the same transaction, because the rows reappear before the relay's cursor. Rows that are
-- no longer dead, after a concurrent repair, are skipped.
WITH lane AS MATERIALIZED (
    SELECT lane FROM {outbox_lane} WHERE lane = ANY ($2) ORDER BY lane, destination FOR NO KEY UPDATE
), picked AS MATERIALIZED (
    SELECT t.id, t.lane FROM {outbox} t
    WHERE t.id = ANY ($1) AND t.status = -1 AND (SELECT count(*) FROM lane) >= 0
    ORDER BY t.id FOR UPDATE OF t
), changed AS (
    UPDATE {outbox} t SET
        -- A recorded repair also sets the history here.
        status = 0, attempts = 0, next_attempt_at = NULL, processed_at = NULL
    FROM picked p WHERE t.id = ANY (ARRAY[p.id])
    RETURNING p.lane
), revised AS (
    UPDATE {outbox_lane} l SET revision = l.revision + 1
    WHERE l.destination = 'default' AND l.lane IN (SELECT lane FROM changed)
)
SELECT count(*) AS changed, (SELECT count(pg_notify({channel}, '')) FROM {outbox_wake} WHERE idle) AS notified FROM changed
