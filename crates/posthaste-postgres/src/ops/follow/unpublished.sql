-- Up to $3 wanted rows from the partial indexes. OFFSET 0 keeps one index range per lane. Scheduled rows have no index
-- by position, so only $3 of them are examined.
SELECT {arrival:t}, false AS is_edge FROM (
    SELECT r.* FROM {outbox_lane} l CROSS JOIN LATERAL (
        SELECT * FROM {outbox} r WHERE r.lane = l.lane AND r.status = 0 AND r.next_attempt_at IS NULL
           AND r.seq >= ($1)[1] AND r.seq < ($1)[cardinality($1)] OFFSET 0
    ) r WHERE l.lane >= 0 AND l.destination = 'default'
    UNION ALL
    SELECT * FROM {outbox} WHERE status = -1 AND seq >= ($1)[1] AND seq < ($1)[cardinality($1)]
    UNION ALL
    (SELECT * FROM {outbox} WHERE status = 0 AND next_attempt_at IS NOT NULL LIMIT $3)
) t WHERE {is_wanted:t} LIMIT $3
