-- Deletes the rows $1 that are still processed, locking them in order. No relay depends on them.
WITH picked AS MATERIALIZED (
    SELECT id FROM {outbox} WHERE id = ANY ($1) AND status = 1 ORDER BY id FOR UPDATE
), deleted AS (
    DELETE FROM {outbox} t USING picked p WHERE t.id = ANY (ARRAY[p.id]) RETURNING 1
)
SELECT count(*) FROM deleted
