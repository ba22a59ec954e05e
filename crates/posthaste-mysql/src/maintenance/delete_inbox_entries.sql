-- Deletes inbox entries by primary key, skipping locked rows as delete_expired.sql does.
DELETE {outbox_inbox} FROM (
    SELECT t.consumer, t.message_id FROM {outbox_inbox} t FORCE INDEX (PRIMARY)
    WHERE (t.consumer, t.message_id) IN (:keys) AND t.seen_at < NOW(6) - INTERVAL :age MICROSECOND
    LIMIT 1000 FOR UPDATE SKIP LOCKED
) posthaste_locked STRAIGHT_JOIN {outbox_inbox} FORCE INDEX (PRIMARY)
ON {outbox_inbox}.consumer = posthaste_locked.consumer AND {outbox_inbox}.message_id = posthaste_locked.message_id
