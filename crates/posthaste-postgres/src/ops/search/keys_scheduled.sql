-- The first $13 matching scheduled rows of the lanes $15, backwards if $14. It reads all their scheduled rows, or with $16
-- those that are due. OFFSET 0 keeps one index range per lane.
SELECT r.seq, r.id FROM unnest($15) AS l (lane) CROSS JOIN LATERAL (
    SELECT seq, id FROM {outbox} t
    WHERE t.lane = l.lane AND t.status = 0 AND t.next_attempt_at <= CASE WHEN $16 THEN now() ELSE 'infinity' END
      AND t.seq BETWEEN $1 AND $2 AND {scan_filter:t} AND {state_filter:t}
    OFFSET 0
) r ORDER BY CASE WHEN $14 THEN -r.seq ELSE r.seq END FETCH FIRST $13 ROWS WITH TIES
