-- How many of these rows are committed, and then how many exist at all.
SELECT COUNT(*) AS total FROM {outbox} FORCE INDEX (PRIMARY) WHERE id IN (:ids);
SET TRANSACTION ISOLATION LEVEL READ UNCOMMITTED;
SELECT COUNT(*) AS total FROM {outbox} FORCE INDEX (PRIMARY) WHERE id IN (:ids)
