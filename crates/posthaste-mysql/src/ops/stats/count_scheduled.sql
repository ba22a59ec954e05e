-- Of a limited number of scheduled rows: how many there are, how many are blocked, and how many are due.
SELECT COUNT(*) AS scanned, COALESCE(SUM(h.blocker IS NOT NULL), 0) AS blocked,
       COALESCE(SUM(h.due AND h.blocker IS NULL), 0) AS due
FROM (SELECT {blocker:t} AS blocker, t.next_attempt_at <= NOW(6) AS due FROM {outbox} t FORCE INDEX (posthaste_ready)
      WHERE t.status = 0 AND t.lane IN (:lanes) AND t.next_attempt_at IS NOT NULL LIMIT :limit) h
