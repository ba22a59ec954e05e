-- Of a limited number of due rows: how many there are, how many are blocked, and for how many microseconds the oldest
-- that is not blocked has been due. May be one arm of a UNION ALL.
(SELECT COUNT(*) AS scanned, COALESCE(SUM(d.blocker IS NOT NULL), 0) AS blocked, MIN(d.lane) AS lane,
        TIMESTAMPDIFF(MICROSECOND, MIN(IF(d.blocker IS NULL, d.since, NULL)), NOW(6)) AS age
 FROM (SELECT {blocker:t} AS blocker, t.lane, t.next_attempt_at AS since FROM {outbox} t FORCE INDEX (posthaste_ready)
       WHERE t.status = 0 AND t.lane IN (:lanes) AND t.next_attempt_at <= NOW(6) :order_by LIMIT :limit) d)
