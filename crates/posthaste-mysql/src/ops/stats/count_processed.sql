-- Counts processed rows, up to a limit.
SELECT COUNT(*) AS processed FROM (SELECT 1 FROM {outbox} FORCE INDEX (idx_status_id) WHERE status = 1 LIMIT :limit) p
