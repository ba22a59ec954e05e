-- As scan_range.sql, for dead letters. One that parks its key does not expire.
SELECT seq, next_attempt_at IS NULL AS can_expire, status_at, created_at
FROM main.{outbox} INDEXED BY {outbox_dead}
WHERE status = -1 AND seq > ?1
ORDER BY seq
LIMIT ?2
