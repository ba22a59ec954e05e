-- Counts each kind of pending row up to a limit. It reads only indexes.
SELECT (SELECT COUNT(*) FROM (SELECT 1 FROM {outbox} FORCE INDEX (posthaste_ready)
        WHERE status = 0 AND lane IN (:lanes) AND next_attempt_at IS NULL LIMIT :unscheduled) r) AS unscheduled,
       (SELECT COUNT(*) FROM (SELECT 1 FROM {outbox} FORCE INDEX (posthaste_ready)
        WHERE status = 0 AND lane IN (:lanes) AND next_attempt_at <= NOW(6) LIMIT :due) r) AS due,
       (SELECT COUNT(*) FROM (SELECT 1 FROM {outbox} FORCE INDEX (posthaste_ready)
        WHERE status = 0 AND lane IN (:lanes) AND next_attempt_at > NOW(6) LIMIT :later) r) AS later,
       (SELECT 1 FROM {outbox} FORCE INDEX (posthaste_held) WHERE held_key >= 0 LIMIT 1) IS NOT NULL AS has_blockers
