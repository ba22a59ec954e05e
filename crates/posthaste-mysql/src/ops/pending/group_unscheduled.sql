-- The first unscheduled rows in a range of a lane, by blocker. May be one arm of a UNION ALL.
-- Without `seq`, many rows can have the same time. So the last position includes the id, as fixed-width hexadecimal text.
(SELECT :number AS number, r.blocked_by, COUNT(*) AS total,
        MAX(CAST(CONCAT(LPAD(HEX(r.major), 16, '0'), HEX(r.id)) AS BINARY)) AS last
 FROM (SELECT {blocker:t} AS blocked_by, COALESCE(:major, 0) AS major, t.id FROM {outbox} t FORCE INDEX (posthaste_ready)
       WHERE t.status = 0 AND t.lane = :lane AND t.next_attempt_at IS NULL AND :range
       ORDER BY t.:order, t.id LIMIT :limit) r
 GROUP BY r.blocked_by)
