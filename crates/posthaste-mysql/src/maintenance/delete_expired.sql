-- Deletes the rows that settled_rows.sql found, if they are still settled and expired. Locked rows are left for the
-- next run: a DELETE waits for locks, but a SELECT can skip them. The LIMIT, which exceeds the batch size, keeps MySQL
-- from merging the two. With a single row it would otherwise lock the target first, and wait.
DELETE {outbox} FROM (
    SELECT t.id, t.created_ts FROM {outbox} t FORCE INDEX (PRIMARY)
    WHERE (t.id, t.created_ts) IN (:rows) AND t.status = :status
      AND COALESCE(t.processed_at, t.updated_at) < NOW(6) - INTERVAL :age MICROSECOND
    LIMIT 1000 FOR UPDATE SKIP LOCKED
) posthaste_locked STRAIGHT_JOIN {outbox} FORCE INDEX (PRIMARY)
ON {outbox}.id = posthaste_locked.id AND {outbox}.created_ts = posthaste_locked.created_ts
