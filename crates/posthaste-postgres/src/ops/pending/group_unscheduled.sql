-- The first $4 unscheduled rows of the lanes $1, after the positions $2 and up to $3, by window and blocker.
SELECT w.number - 1 AS number, r.blocker, count(*) AS total, max(r.seq) AS last
FROM unnest($1, $2, $3) WITH ORDINALITY AS w (lane, after, until, number) CROSS JOIN LATERAL (
    SELECT {blocker:t} AS blocker, t.seq FROM {outbox} t
    WHERE t.lane = w.lane AND t.status = 0 AND t.next_attempt_at IS NULL AND t.seq > w.after AND t.seq <= w.until
    ORDER BY t.seq LIMIT $4
) r GROUP BY w.number, r.blocker
