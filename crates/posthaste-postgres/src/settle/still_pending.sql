-- Whether any of these rows ($1 ids, $2 positions, $3 lanes, $4 outcomes) is pending although it was just marked
-- processed.
SELECT FROM unnest($1, $2, $3, $4) AS o(id, seq, lane, outcome)
CROSS JOIN LATERAL (SELECT seq, lane, status FROM {outbox} WHERE id = o.id OFFSET 0) t
WHERE o.outcome = 1 AND t.seq = o.seq AND t.lane = o.lane AND t.status = 0
LIMIT 1
