-- Deletes relays whose lease expired more than a day ago, skipping locked rows as delete_expired.sql does.
DELETE {outbox_relay} FROM (
    SELECT r.id FROM {outbox_relay} r WHERE r.leased_until < NOW(6) - INTERVAL 1 DAY LIMIT 10000 FOR UPDATE SKIP LOCKED
) posthaste_locked STRAIGHT_JOIN {outbox_relay} FORCE INDEX (PRIMARY) ON {outbox_relay}.id = posthaste_locked.id
