-- The due rows of a lane after a cursor, in index order. The cursor's time is text, which can also express zero dates.
-- One arm of a UNION ALL.
(SELECT :scan AS scan, {entry:t}, t.aggregate_type, t.aggregate_id, t.held_key, CAST(t.next_attempt_at AS CHAR) AS due_at,
        COALESCE(TIMESTAMPDIFF(MICROSECOND, '1970-01-01', t.next_attempt_at), 0) AS due_micros
 FROM {outbox} t FORCE INDEX (posthaste_ready)
 WHERE t.status = 0 AND t.lane = :lane AND t.next_attempt_at <= NOW(6) AND :range
 ORDER BY t.next_attempt_at, t.:order, t.id LIMIT :limit)
