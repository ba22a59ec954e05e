-- How many of these rows the isolation level shows, from the primary key.
SELECT COUNT(*) AS total FROM {outbox} FORCE INDEX (PRIMARY) WHERE id IN (:ids)
