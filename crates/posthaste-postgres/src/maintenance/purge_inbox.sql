-- As purge_keys.sql, for inbox entries.
WITH deleted AS (
    DELETE FROM {outbox_inbox} WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM {outbox_inbox} WHERE seen_at < now() - $1 * interval '1 microsecond'
        ORDER BY seen_at LIMIT $2 FOR UPDATE SKIP LOCKED
    ))
    RETURNING 1
)
-- If the limit was not reached, any remaining expired rows are locked.
SELECT count(*) AS deleted, CASE WHEN count(*) < $2 THEN (SELECT count(*) FROM (
    SELECT FROM {outbox_inbox} WHERE seen_at < now() - $1 * interval '1 microsecond' ORDER BY seen_at LIMIT $2
) e) ELSE 0 END AS expired
FROM deleted
