-- As keys_scheduled.sql, for one key by the held_back index. The inner order rules out the optional index of keys.
SELECT r.seq, r.id FROM (
    SELECT seq, id FROM {outbox} t
    WHERE t.aggregate_type = $3 AND t.aggregate_id = $4 AND t.aggregate_id <> '' AND t.next_attempt_at IS NOT NULL
      AND t.seq BETWEEN $1 AND $2 AND (t.status = 0) IS TRUE AND {scan_filter:t} AND {state_filter:t}
    ORDER BY t.seq OFFSET 0
) r ORDER BY CASE WHEN $14 THEN -r.seq ELSE r.seq END FETCH FIRST $13 ROWS WITH TIES
