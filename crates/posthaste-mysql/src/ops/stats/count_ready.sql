-- Of a limited number of ready rows: how many there are, how many are blocked, and the age in microseconds of the oldest
-- that is not. May be one arm of a UNION ALL.
(SELECT COUNT(*) AS scanned, COALESCE(SUM(r.blocker IS NOT NULL), 0) AS blocked, MIN(r.lane) AS lane,
        TIMESTAMPDIFF(MICROSECOND, MIN(IF(r.blocker IS NULL, r.created_at, NULL)), NOW(6)) AS age
 FROM (SELECT {blocker:t} AS blocker, t.lane, t.created_at FROM {outbox} t FORCE INDEX (posthaste_ready)
       WHERE t.status = 0 AND t.lane IN (:lanes) AND t.next_attempt_at IS NULL :order_by LIMIT :limit) r)
