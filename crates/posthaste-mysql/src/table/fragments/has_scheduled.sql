-- Whether the lane l has a pending scheduled row: those are at the end of a lane in the ready index. Searching backwards also
-- passes the lane's uncommitted ready rows, so one range scan first checks whether any lane has such a row. It selects a
-- column outside the index, without which MariaDB crosses the uncommitted entries after each range.
CASE WHEN (SELECT t.event_type FROM {outbox} t FORCE INDEX (posthaste_ready)
           WHERE t.status = 0 AND t.lane IN (:lanes) AND t.next_attempt_at IS NOT NULL LIMIT 1) IS NOT NULL
THEN (SELECT t.next_attempt_at FROM {outbox} t FORCE INDEX (posthaste_ready) WHERE t.status = 0 AND t.lane = {row}.lane
      ORDER BY t.status DESC, t.lane DESC, t.next_attempt_at DESC LIMIT 1) IS NOT NULL ELSE FALSE END
