-- Up to :limit scheduled rows, in no particular order. It selects a column outside the index, without which MariaDB
-- crosses the uncommitted entries after each range.
SELECT t.id, t.event_type FROM {outbox} t FORCE INDEX (posthaste_ready)
WHERE t.status = 0 AND t.lane IN (:lanes) AND t.next_attempt_at IS NOT NULL LIMIT :limit
