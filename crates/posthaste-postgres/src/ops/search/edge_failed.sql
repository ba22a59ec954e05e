-- As edge_all.sql, for the pending rows that have failed. They have no index, so this reads all scheduled rows.
SELECT seq FROM {outbox}
WHERE status = 0 AND next_attempt_at IS NOT NULL AND last_error IS NOT NULL AND CASE WHEN $3 THEN seq < $1 ELSE seq > $1 END
ORDER BY CASE WHEN $3 THEN -seq ELSE seq END OFFSET $2 - 1 LIMIT 1
