-- ?4 rows from the time ?1 and the position ?2 back to the time ?3, by the optional index. The rows of the first time
-- have their own arm, because a row comparison would not seek to the position.
SELECT created_at, seq FROM main.{outbox} INDEXED BY {outbox_by_time} WHERE created_at = ?1 AND seq <= ?2
UNION ALL
SELECT created_at, seq FROM main.{outbox} INDEXED BY {outbox_by_time} WHERE created_at < ?1 AND created_at >= ?3
ORDER BY created_at DESC, seq DESC LIMIT ?4
