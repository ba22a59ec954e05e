-- Deletes inbox entries by primary key, skipping locked rows as delete_expired.sql does.
DELETE i FROM (
    SELECT t.consumer, t.message_id FROM {outbox_inbox} t FORCE INDEX (PRIMARY)
    WHERE (t.consumer, t.message_id) IN (:keys) AND t.seen_at < NOW(6) - INTERVAL :age MICROSECOND
    LIMIT 1000 FOR UPDATE SKIP LOCKED
) p STRAIGHT_JOIN {outbox_inbox} i FORCE INDEX (PRIMARY) ON i.consumer = p.consumer AND i.message_id = p.message_id
