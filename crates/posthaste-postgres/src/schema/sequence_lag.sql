-- Returns a row if the table holds a number that its sequence has not issued yet, or nothing without the privilege to
-- check. No index covers `seq` alone, so it probes the ready and dead indexes and samples the scheduled and the newest
-- rows.
WITH issued AS MATERIALIZED (
    SELECT pg_sequence_last_value(s.name::regclass) AS last, s.name
    FROM (SELECT pg_get_serial_sequence({text:outbox}, 'seq') AS name) s WHERE has_sequence_privilege(s.name, 'SELECT')
)
SELECT i.name, max(t.seq) AS highest FROM issued i CROSS JOIN LATERAL (
    SELECT r.seq FROM {outbox_lane} l CROSS JOIN LATERAL (
        SELECT seq FROM {outbox} WHERE lane = l.lane AND status = 0 AND next_attempt_at IS NULL AND seq > coalesce(i.last, 0)
        ORDER BY seq DESC LIMIT 1
    ) r WHERE l.destination = 'default'
    UNION ALL (SELECT seq FROM {outbox} WHERE status = -1 ORDER BY seq DESC LIMIT 1)
    UNION ALL (SELECT seq FROM {outbox} WHERE status = 0 AND next_attempt_at IS NOT NULL LIMIT 1000)
    UNION ALL (SELECT seq FROM {outbox} ORDER BY id DESC LIMIT 1000)
) t
WHERE t.seq > coalesce(i.last, 0) GROUP BY i.name
