-- Counts up to $1 unscheduled rows, $2 due rows and $3 later rows, with index-only scans.
WITH lanes AS MATERIALIZED (SELECT lane FROM {outbox_lane} WHERE lane >= 0 AND destination = 'default')
SELECT (SELECT count(*) FROM (SELECT FROM {outbox} WHERE status = 0 AND next_attempt_at IS NULL LIMIT $1) r) AS unscheduled,
       (SELECT count(*) FROM (SELECT FROM lanes l CROSS JOIN LATERAL (
            SELECT FROM {outbox} t WHERE t.lane = l.lane AND t.status = 0 AND t.next_attempt_at <= now() OFFSET 0
        ) t LIMIT $2) r) AS due,
       (SELECT count(*) FROM (SELECT FROM lanes l CROSS JOIN LATERAL (
            SELECT FROM {outbox} t WHERE t.lane = l.lane AND t.status = 0 AND t.next_attempt_at > now() OFFSET 0
        ) t LIMIT $3) r) AS later,
       (SELECT coalesce(max(lane) + 1, 0)::smallint FROM lanes) AS lanes,
       (SELECT seq FROM {outbox} WHERE next_attempt_at IS NOT NULL AND aggregate_id <> ''
        ORDER BY aggregate_type, aggregate_id, seq LIMIT 1) IS NOT NULL AS has_blockers
