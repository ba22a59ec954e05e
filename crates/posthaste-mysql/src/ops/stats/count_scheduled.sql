-- Of a limited number of scheduled rows: how many there are, how many are blocked, how many can be delivered, how many
-- are not due, and how many of those have been tried.
SELECT COUNT(*) AS scanned, COALESCE(SUM(h.blocker IS NOT NULL), 0) AS blocked,
       COALESCE(SUM(h.due AND h.blocker IS NULL), 0) AS due, COALESCE(SUM(NOT h.due), 0) AS later,
       COALESCE(SUM(NOT h.due AND h.was_tried), 0) AS backing_off
FROM (SELECT {blocker:t} AS blocker, t.next_attempt_at <= NOW(6) AS due,
             t.last_error IS NOT NULL OR t.attempt_count > 0 AS was_tried
      FROM {outbox} t FORCE INDEX (posthaste_ready)
      WHERE t.status = 0 AND t.lane IN (:lanes) AND t.next_attempt_at IS NOT NULL LIMIT :limit) h
