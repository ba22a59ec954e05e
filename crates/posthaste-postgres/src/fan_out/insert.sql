-- Inserts those of the moved messages that have one of the ids $ids into a branch. The sort ends before the first row
-- gets its number, so the numbers follow those of any transaction that the DELETE waited for.
-- The messages $3 get the repaired headers $4. $history is empty, or a column and a comma.
INSERT INTO {outbox} (id, event_type, aggregate_type, aggregate_id, payload, content_type, idempotency_key,
                      next_attempt_at, processed_at, created_at, $history headers)
SELECT id, event_type, aggregate_type, aggregate_id, payload, content_type, idempotency_key,
       next_attempt_at, processed_at, created_at, $history
       CASE WHEN id = ANY ($3) THEN jsonb_build_object('headers', ($4)[array_position($3, id)]) ELSE headers END
           || jsonb_build_object($2, seq::text)
FROM moved WHERE (id IN (SELECT unnest($ids))) IS TRUE ORDER BY seq
ON CONFLICT DO NOTHING
