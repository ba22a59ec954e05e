-- How many rows are processed, at most so many.
SELECT COUNT(*) AS processed FROM (SELECT 1 FROM {outbox} FORCE INDEX (idx_status_id) WHERE status = 1 LIMIT :limit) p
