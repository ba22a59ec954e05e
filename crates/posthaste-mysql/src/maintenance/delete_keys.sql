-- Deletes idempotency keys by primary key, skipping locked rows as delete_expired.sql does.
DELETE k FROM (
    SELECT t.idempotency_key FROM {outbox_key} t FORCE INDEX (PRIMARY)
    WHERE t.idempotency_key IN (:keys) AND t.created_at < NOW(6) - INTERVAL :age MICROSECOND
    LIMIT 1000 FOR UPDATE SKIP LOCKED
) p STRAIGHT_JOIN {outbox_key} k FORCE INDEX (PRIMARY) ON k.idempotency_key = p.idempotency_key
