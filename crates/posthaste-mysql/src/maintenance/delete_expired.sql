-- Deletes what settled_rows.sql found, if it is still so. Rows that somebody has locked are left for the next time: a DELETE
-- waits for locks, a SELECT need not. The LIMIT, which is above the size of a batch, keeps MySQL from merging the two: with
-- a single row it would then lock `o` first, and wait.
DELETE o FROM (
    SELECT t.id, t.created_ts FROM {outbox} t FORCE INDEX (PRIMARY)
    WHERE (t.id, t.created_ts) IN (:rows) AND t.status = :status
      AND COALESCE(t.processed_at, t.updated_at) < NOW(6) - INTERVAL :age MICROSECOND
    LIMIT 1000 FOR UPDATE SKIP LOCKED
) p STRAIGHT_JOIN {outbox} o FORCE INDEX (PRIMARY) ON o.id = p.id AND o.created_ts = p.created_ts
