-- Examines up to $3 rows after the id $1 in primary key order, and lists those that were processed more than $2
-- microseconds ago. No index has only the processed rows.
WITH examined AS MATERIALIZED (
    SELECT id, created_at, CASE WHEN status = 1 THEN processed_at END AS processed_at
    FROM {outbox} WHERE id > $1 ORDER BY id LIMIT $3
)
SELECT count(*) AS examined, (SELECT id FROM examined ORDER BY id DESC LIMIT 1) AS last,
       array_agg(id ORDER BY id) FILTER (WHERE processed_at < (SELECT now() - $2 * interval '1 microsecond')) AS expired,
       min(created_at) < now() - $2 * interval '1 microsecond' AS has_old_rows,
       (extract(epoch FROM now() - min(processed_at) FILTER (WHERE isfinite(processed_at))) * 1000000)::bigint AS oldest
FROM examined
