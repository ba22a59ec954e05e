-- The entry at an offset from one end of a lane's scheduled or unscheduled rows. It reads only the index.
(SELECT t.id, :major AS major FROM {outbox} t FORCE INDEX (posthaste_ready)
 WHERE t.status = 0 AND t.lane = :lane AND t.next_attempt_at IS :due_time
 ORDER BY :by_due_time t.:order :direction, t.id :direction LIMIT 1 OFFSET :offset)
