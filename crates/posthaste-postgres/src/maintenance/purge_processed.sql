-- Deletes those of the rows $1 that were processed more than $2 microseconds ago, and skips locked ones. Each row is
-- looked up by its primary key, whatever the statistics are.
WITH unlocked AS MATERIALIZED (
    SELECT t.id, t.is_expired FROM unnest($1) e (id) CROSS JOIN LATERAL (
        SELECT id, status = 1 AND processed_at < now() - $2 * interval '1 microsecond' AS is_expired
        FROM {outbox} WHERE id = ANY (ARRAY[e.id]) AND status = 1 FOR UPDATE SKIP LOCKED
    ) t
), deleted AS (
    DELETE FROM {outbox} t USING unlocked u WHERE t.id = ANY (ARRAY[u.id]) AND u.is_expired RETURNING 1
)
-- A row that is missing from the result was locked only if it is still there.
SELECT count(*) AS deleted, CASE WHEN count(*) < cardinality($1) THEN (
    SELECT count(*) FROM {outbox}
    WHERE id = ANY ($1) AND status = 1 AND processed_at < now() - $2 * interval '1 microsecond'
) ELSE 0 END AS expired
FROM deleted
