-- The unscheduled entries in one range of each of several lanes, from the index alone. Opening the table costs the server as
-- much as reading a hundred entries, so the lanes share a statement. One arm of a UNION ALL.
SELECT t.lane, {entry:t} FROM {outbox} t FORCE INDEX (posthaste_ready)
WHERE t.status = 0 AND t.next_attempt_at IS NULL AND (:ranges)
