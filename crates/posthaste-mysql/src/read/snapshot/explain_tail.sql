-- The plan for the rows after a landmark.
EXPLAIN SELECT t.tombstone FROM {outbox} t FORCE INDEX (posthaste_ready)
WHERE t.status = 0 AND t.lane = :lane AND t.next_attempt_at IS NULL AND :range ORDER BY t.:order, t.id LIMIT 1
