-- The positions and primary keys of pending rows, from the ready index alone. It runs at READ UNCOMMITTED, so the
-- server reads the entries as they are and never looks up old row versions. state: 0 unscheduled, 1 scheduled, 2 scheduled
-- and due.
SELECT t.lane, {entry:t},
       IF(t.next_attempt_at IS NULL, 0, IF(t.next_attempt_at <= NOW(6), 2, 1)) AS state
FROM {outbox} t FORCE INDEX (posthaste_ready) WHERE t.status = 0 LIMIT :limit
