-- The unscheduled rows in a range of a lane, in index order, with the columns of load_rows.sql. One arm of a UNION ALL.
(SELECT TRUE AS ready, {entry:t}, {record:t}, NULL AS blocker
 FROM {outbox} t FORCE INDEX (posthaste_ready)
 WHERE t.status = 0 AND t.lane = :lane AND t.next_attempt_at IS NULL AND :range
 ORDER BY t.:order, t.id LIMIT :limit)
