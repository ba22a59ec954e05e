-- Makes the dead rows $1 pending again. Their lanes $2 are locked first and in order, as in a settle. The lanes'
-- revisions are incremented in the same transaction, because the rows reappear before the relay's cursor. Rows that are
-- no longer dead, after a concurrent repair, are skipped. A message that was cancelled before it was due is scheduled again.
--
-- IS TRUE hides the index of dead rows. If the statistics have no such rows, each batch would otherwise read all of it.
WITH lane AS MATERIALIZED (
    SELECT lane FROM {outbox_lane} WHERE lane = ANY ($2) ORDER BY lane, destination FOR NO KEY UPDATE
), picked AS MATERIALIZED (
    SELECT t.id, t.lane,
        substring(t.last_error FROM '^cancelled by an operator, due at ([0-9]+-[0-9T:.+-]+|infinity)$')::timestamptz AS due_at
    FROM {outbox} t
    WHERE t.id = ANY ($1) AND (t.status = -1) IS TRUE AND (SELECT count(*) FROM lane) >= 0
    ORDER BY t.id FOR UPDATE OF t
), changed AS (
    UPDATE {outbox} t SET
        -- A recorded repair also sets the history here.
        status = 0, attempts = 0, processed_at = NULL,
        next_attempt_at = CASE WHEN p.due_at > now() THEN p.due_at END,
        last_error = CASE WHEN p.due_at IS NULL THEN t.last_error END
    FROM picked p WHERE t.id = ANY (ARRAY[p.id])
    RETURNING p.lane
), revised AS (
    UPDATE {outbox_lane} l SET revision = l.revision + 1
    WHERE l.destination = 'default' AND l.lane IN (SELECT lane FROM changed)
)
SELECT count(*) AS changed, (SELECT count(pg_notify({channel}, '')) FROM {outbox_wake} WHERE idle) AS notified FROM changed
