-- With source.sql, copies the row at the position ?1 into a branch, with the headers ?2. The relay has decoded those, so
-- they are valid whatever was stored.
INSERT INTO main.{outbox} (id, event_type, aggregate_type, aggregate_id, next_attempt_at, created_at, status_at,
                           content_type, idempotency_key, headers, payload)
SELECT id, event_type, aggregate_type, aggregate_id, next_attempt_at, created_at, status_at,
       content_type, idempotency_key, ?2, payload
