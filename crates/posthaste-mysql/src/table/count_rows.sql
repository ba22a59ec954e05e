-- How many of these rows the isolation level shows, from the primary key. Without a column outside that key, stale
-- statistics turn it into a scan.
SELECT COUNT(COALESCE(status, 0)) AS total FROM {outbox} FORCE INDEX (PRIMARY) WHERE id IN (:ids)
