-- An unscheduled entry near the end of a lane, if the range has enough. It runs at READ UNCOMMITTED. One arm of a UNION ALL.
(SELECT t.lane, {entry:t} FROM {outbox} t FORCE INDEX (posthaste_ready)
 WHERE t.status = 0 AND t.lane = :lane AND t.next_attempt_at IS NULL AND :range
 ORDER BY t.:order DESC, t.id DESC LIMIT 1 OFFSET 32)
