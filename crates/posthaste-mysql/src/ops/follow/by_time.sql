-- The rows in ranges of enqueue times. Only unscheduled rows are indexed by time, so the others are found by the time
-- in their ids.
(SELECT t.id, :major AS major, :origin AS origin FROM {outbox} t FORCE INDEX (posthaste_ready)
 WHERE t.status IN (-1, 0, 1) AND t.lane IN (:lanes) AND t.next_attempt_at IS NULL AND (:ranges) LIMIT :limit)
UNION ALL
(SELECT t.id, :major, :origin FROM {outbox} t FORCE INDEX (PRIMARY)
 WHERE (:ids) AND t.next_attempt_at IS NOT NULL AND (:ranges) LIMIT :limit)
