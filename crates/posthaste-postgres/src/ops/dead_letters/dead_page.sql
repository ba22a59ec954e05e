-- Up to $2 dead rows after the position $1, oldest first. $3 optionally lists their ids, and $4 is an optional minimum
-- time since they were dead-lettered, in microseconds.
SELECT id, seq, lane, event_type, coalesce(last_error, '') AS last_error,
       next_attempt_at IS NOT NULL AND aggregate_id <> '' AS parks_key
FROM {outbox} t
WHERE t.status = -1 AND t.seq > $1 AND ($3 IS NULL OR t.id = ANY ($3))
  AND ($4 IS NULL OR t.processed_at < now() - $4 * interval '1 microsecond')
ORDER BY t.seq FETCH FIRST $2 ROWS WITH TIES
