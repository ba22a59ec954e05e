-- Settled rows in id order, with the microseconds since each was settled. A dead letter that parks its key never
-- expires. Locks nothing.
SELECT id, created_at < NOW(6) - INTERVAL :age MICROSECOND AS is_old,
       COALESCE(processed_at, updated_at) < NOW(6) - INTERVAL :age MICROSECOND AND (status = 1 OR parked = 0) AS is_expired,
       TIMESTAMPDIFF(MICROSECOND, COALESCE(processed_at, updated_at), NOW(6)) AS settled_for
FROM {outbox} FORCE INDEX (idx_status_id) WHERE status = :status AND :after ORDER BY id LIMIT :limit
