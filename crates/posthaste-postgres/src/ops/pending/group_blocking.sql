-- The first $1 rows of the held_back index, by lane and blocker. The first row of a key blocks its other pending rows.
SELECT lane, blocker, count(*) AS total, min(seq) AS first_sequence FROM (
    SELECT lane, seq, CASE WHEN status = 0 AND seq > first_value(seq) OVER of_key THEN first_value(id) OVER of_key END AS blocker
    FROM (SELECT id, lane, seq, status, aggregate_type, aggregate_id FROM {outbox}
          WHERE next_attempt_at IS NOT NULL AND aggregate_id <> '' ORDER BY aggregate_type, aggregate_id, seq LIMIT $1) h
    WINDOW of_key AS (PARTITION BY aggregate_type, aggregate_id ORDER BY seq)
) r GROUP BY lane, blocker
