-- Due rows from the waiting index, without payloads. The first arm returns rows in index order, which is arbitrary
-- among equal times. The second reads all rows of one time and returns one entry per key. schedule.rs explains their
-- use.
--
-- $1..$5 the ranges: lane, time, the position after which to start within that time, limit, whether to group.
-- $6 the excluded positions.
SELECT s.ord, d.*
FROM unnest($1, $2, $3, $4, $5) WITH ORDINALITY AS s(lane, since, after, max_rows, grouped, ord)
CROSS JOIN LATERAL (
    (SELECT t.next_attempt_at, t.seq, t.seq AS last, t.id, t.aggregate_type, t.aggregate_id FROM {outbox} t
     WHERE NOT s.grouped AND t.lane = s.lane AND t.status = 0 AND t.next_attempt_at >= s.since AND t.next_attempt_at <= now()
       AND (t.next_attempt_at > s.since OR t.seq > s.after) AND t.seq NOT IN (SELECT unnest($6))
     ORDER BY t.next_attempt_at LIMIT s.max_rows)
    UNION ALL
    (SELECT s.since, min(t.seq), max(t.seq), CASE WHEN t.aggregate_id = '' THEN t.id END, t.aggregate_type, t.aggregate_id
     FROM {outbox} t
     WHERE s.grouped AND t.lane = s.lane AND t.status = 0 AND t.next_attempt_at = s.since AND t.seq NOT IN (SELECT unnest($6))
     GROUP BY 4, 5, 6 HAVING min(t.seq) > s.after
     ORDER BY 2 LIMIT s.max_rows)
) d
