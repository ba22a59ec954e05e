-- The failed rows among each lane's share of $1 rows: the scheduled rows that are due soonest.
WITH lanes AS MATERIALIZED (
    SELECT lane, greatest($1 / count(*) OVER (), 100) AS share
    FROM {outbox_lane} WHERE lane >= 0 AND destination = 'default'
)
SELECT l.share, found.examined, found.ids FROM lanes l CROSS JOIN LATERAL (
    SELECT count(*) AS examined, array_agg(id) FILTER (WHERE last_error IS NOT NULL) AS ids FROM (
        SELECT id, last_error FROM {outbox} t WHERE t.lane = l.lane AND t.status = 0 AND t.next_attempt_at IS NOT NULL
        ORDER BY t.next_attempt_at LIMIT l.share) r
) found
