-- Deletes idempotency keys by primary key, skipping locked rows as delete_expired.sql does.
DELETE {outbox_key} FROM (
    SELECT t.idempotency_key FROM {outbox_key} t FORCE INDEX (PRIMARY)
    WHERE t.idempotency_key IN (:keys) AND t.created_at < NOW(6) - INTERVAL :age MICROSECOND
    LIMIT 1000 FOR UPDATE SKIP LOCKED
) posthaste_locked STRAIGHT_JOIN {outbox_key} FORCE INDEX (PRIMARY)
ON {outbox_key}.idempotency_key = posthaste_locked.idempotency_key
