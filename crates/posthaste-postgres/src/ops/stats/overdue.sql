-- When the oldest overdue row was first due, for each lane's share of $1 rows: the scheduled rows that are due soonest
-- and, if $2, the first unscheduled rows. A row behind a pending scheduled row is left out, because it is due no earlier
-- than that one. settle.sql keeps the first due time of a delayed row. Rows that are due in more than $3 microseconds
-- are not read.
WITH lanes AS MATERIALIZED (
    SELECT lane, greatest($1 / count(*) OVER (), 100) AS share
    FROM {outbox_lane} WHERE lane >= 0 AND destination = 'default'
)
SELECT now() AS now, k.are_scheduled, l.share, found.*
FROM lanes l CROSS JOIN (VALUES (true), (false)) k (are_scheduled) CROSS JOIN LATERAL (
    WITH examined AS MATERIALIZED (
        (SELECT seq, aggregate_type, aggregate_id,
                CASE WHEN last_error IS NOT NULL OR attempts > 0 AND next_attempt_at > now()
                     THEN coalesce(processed_at, created_at) ELSE next_attempt_at END AS since,
                next_attempt_at > now() AS is_later, last_error IS NOT NULL OR attempts > 0 AS has_failed
         FROM {outbox} t WHERE k.are_scheduled AND t.lane = l.lane AND t.status = 0
             AND t.next_attempt_at <= coalesce(now() + $3 * interval '1 microsecond', 'infinity')
         ORDER BY t.next_attempt_at LIMIT l.share)
        UNION ALL
        (SELECT seq, aggregate_type, aggregate_id, created_at, false, false FROM {outbox} t
         WHERE NOT k.are_scheduled AND t.lane = l.lane AND t.status = 0 AND t.next_attempt_at IS NULL
         ORDER BY t.seq LIMIT l.share)
    )
    SELECT count(*) AS examined, count(*) FILTER (WHERE is_later AND NOT has_failed) AS delayed,
           count(*) FILTER (WHERE is_later AND has_failed) AS backing_off, (
        SELECT r.since FROM (SELECT * FROM examined WHERE since <= now() ORDER BY since OFFSET 0) r
        WHERE r.aggregate_id = '' OR (
            SELECT true FROM {outbox} b WHERE b.aggregate_type = r.aggregate_type AND b.aggregate_id = r.aggregate_id
               AND b.aggregate_id <> '' AND b.next_attempt_at IS NOT NULL AND b.seq < r.seq AND (b.status = 0) IS TRUE
            ORDER BY b.seq LIMIT 1) IS NULL
        ORDER BY r.since LIMIT 1) AS oldest
    FROM examined
) found WHERE k.are_scheduled OR $2
