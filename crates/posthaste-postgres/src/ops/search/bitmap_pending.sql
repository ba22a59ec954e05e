-- The $2 pending rows after the position $1, or before it if $3. See bloat.rs.
SELECT id AS pending_id, seq FROM (
    SELECT id, seq FROM {outbox} WHERE status = 0 AND next_attempt_at IS NULL
    UNION ALL
    SELECT id, seq FROM {outbox} WHERE status = 0 AND next_attempt_at IS NOT NULL
) t WHERE CASE WHEN $3 THEN seq < $1 ELSE seq > $1 END
ORDER BY CASE WHEN $3 THEN -seq ELSE seq END FETCH FIRST $2 ROWS WITH TIES
