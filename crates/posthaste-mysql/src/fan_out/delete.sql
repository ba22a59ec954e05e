-- Deletes the messages that have been copied, with the join of lock.sql. An alias for the target needs a default database.
DELETE {outbox} FROM (:keys) posthaste_moved STRAIGHT_JOIN {outbox} FORCE INDEX (PRIMARY)
ON {outbox}.id = posthaste_moved.id AND {outbox}.created_ts = posthaste_moved.created_ts
WHERE {outbox}.status = 0
