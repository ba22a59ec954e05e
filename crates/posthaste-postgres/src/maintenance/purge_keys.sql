-- Deletes expired idempotency keys, oldest first. They are found once, through the index on their age, and deleted by
-- ctid. Rows that this statement has locked cannot move, and no statistics can turn this into a join that scans the
-- whole table for each row.
WITH deleted AS (
    DELETE FROM {outbox_key} WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM {outbox_key} WHERE created_at < now() - $1 * interval '1 microsecond'
        ORDER BY created_at LIMIT $2 FOR UPDATE SKIP LOCKED
    ))
    RETURNING 1
)
-- If the limit was not reached, any remaining expired rows are locked.
SELECT count(*) AS deleted, CASE WHEN count(*) < $2 THEN (SELECT count(*) FROM (
    SELECT FROM {outbox_key} WHERE created_at < now() - $1 * interval '1 microsecond' ORDER BY created_at LIMIT $2
) e) ELSE 0 END AS expired
FROM deleted
