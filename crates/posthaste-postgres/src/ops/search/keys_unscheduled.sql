-- The first $13 matching unscheduled rows of each of the lanes $15, backwards if $14. With a key, $15 lists all lanes, and
-- only the key's is read. Its hash is that of the first migration, whose function would refuse an invalid key.
SELECT r.seq, r.id FROM unnest($15) AS l (lane) CROSS JOIN LATERAL (
    (SELECT seq, id FROM {outbox} t
     WHERE NOT $14 AND t.lane = l.lane AND t.status = 0 AND t.next_attempt_at IS NULL AND t.seq BETWEEN $1 AND $2
       AND {scan_filter:t} AND {state_filter:t}
     ORDER BY t.seq FETCH FIRST $13 ROWS WITH TIES)
    UNION ALL
    (SELECT seq, id FROM {outbox} t
     WHERE $14 AND t.lane = l.lane AND t.status = 0 AND t.next_attempt_at IS NULL AND t.seq BETWEEN $1 AND $2
       AND {scan_filter:t} AND {state_filter:t}
     ORDER BY t.seq DESC FETCH FIRST $13 ROWS WITH TIES)
) r
WHERE coalesce($4, '') = '' OR l.lane =
    (hashtextextended($4 COLLATE "C", hashtextextended($3 COLLATE "C", 0)) & 9223372036854775807) % cardinality($15)
