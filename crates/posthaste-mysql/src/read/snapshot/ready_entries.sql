-- The unscheduled rows in a range of a lane, in index order. Without key columns it reads the index alone. One arm of
-- a UNION ALL.
(SELECT :scan AS scan, {entry:t} :key_columns
 FROM {outbox} t FORCE INDEX (posthaste_ready)
 WHERE t.status = 0 AND t.lane = :lane AND t.next_attempt_at IS NULL AND :range
 ORDER BY t.:order, t.id LIMIT :limit)
