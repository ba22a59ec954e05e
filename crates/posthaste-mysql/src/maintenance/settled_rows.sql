-- Settled rows in id order, and whether each has expired. Locks nothing.
SELECT id, created_ts, COALESCE(processed_at, updated_at) < NOW(6) - INTERVAL :age MICROSECOND AS old, parked <> 0 AS parked
FROM {outbox} FORCE INDEX (idx_status_id) WHERE status = :status AND :after ORDER BY id LIMIT :limit
