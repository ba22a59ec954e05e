-- Examines up to $3 rows after the id $1 in primary key order, and deletes up to $4 that were processed more than $2
-- microseconds ago. Locked rows are skipped and do not use up the limit. They are counted unless the limit was reached.
WITH examined AS MATERIALIZED (
    SELECT id, status, processed_at FROM {outbox} WHERE id > $1 ORDER BY id LIMIT $3
), expired AS MATERIALIZED (
    SELECT id FROM examined WHERE status = 1 AND processed_at < now() - $2 * interval '1 microsecond' ORDER BY id
), old AS MATERIALIZED (
    SELECT t.id FROM expired e CROSS JOIN LATERAL (
        SELECT id FROM {outbox} WHERE id = ANY (ARRAY[e.id]) AND status = 1 FOR UPDATE SKIP LOCKED
    ) t LIMIT $4
), deleted AS (
    DELETE FROM {outbox} t USING old WHERE t.id = ANY (ARRAY[old.id]) RETURNING 1
)
SELECT count(*) AS deleted, CASE WHEN count(*) < $4 THEN (SELECT count(*) FROM expired) - count(*) ELSE 0 END AS locked,
       (SELECT count(*) FROM examined) AS examined, (SELECT id FROM examined ORDER BY id DESC LIMIT 1) AS last
FROM deleted
