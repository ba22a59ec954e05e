-- Adds the events $3 to the rows $1, if those still have the attempt counts $2 and were not cancelled ($4). It waits
-- for no row. ../settle/settle.sql explains the form of the lookups.
WITH picked AS MATERIALIZED (
    SELECT t.id, a.event FROM unnest($1, $2, $3) AS a(id, attempts, event), {outbox} t
    WHERE t.id = ANY (ARRAY[a.id]) AND t.attempts = a.attempts AND t.last_error <> $4
    FOR NO KEY UPDATE OF t SKIP LOCKED
)
UPDATE {outbox} t SET {prepend:'event', p.event::json}
FROM picked p WHERE t.id = ANY (ARRAY[p.id])
