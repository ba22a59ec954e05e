-- Examines $2 expired idempotency keys in the order of their age, from the time $3 and after $4 keys. It deletes those that
-- no pending or dead message has. $unfinished is a union of unfinished_keys*.sql for the outbox and its branches.
--
-- The keys are found once, through the index on their age, and deleted by ctid. No statistics can turn that into a join
-- that scans the whole table for each row.
WITH expired AS MATERIALIZED (
    SELECT ctid, key, created_at FROM {outbox_key}
    WHERE created_at >= $3 AND created_at < now() - $1 * interval '1 microsecond'
    ORDER BY created_at OFFSET $4 LIMIT $2
), needed AS MATERIALIZED (
    SELECT key FROM ($unfinished) u WHERE EXISTS (SELECT FROM expired)
), deleted AS (
    DELETE FROM {outbox_key} WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM {outbox_key}
        WHERE ctid = ANY (ARRAY(SELECT ctid FROM expired WHERE key NOT IN (SELECT key FROM needed)))
        FOR UPDATE SKIP LOCKED
    ))
    RETURNING key
)
SELECT created_at, key IN (SELECT key FROM needed) AS is_needed, key IN (SELECT key FROM deleted) AS is_deleted
FROM expired ORDER BY created_at
