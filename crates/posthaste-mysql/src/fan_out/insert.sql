-- Inserts the pending messages into a branch. Only the derived table is sorted, so no payload enters the sort buffer.
-- :history is empty, or a comma and a column.
INSERT INTO :branch (id, aggregate_type, aggregate_id, event_type, content_type, idempotency_key, headers, payload,
                     tombstone, next_attempt_at, processed_at, created_at:history)
SELECT t.id, v.aggregate_type, v.aggregate_id, v.event_type, v.content_type, v.idempotency_key, :headers, :payload,
       t.tombstone OR t.payload IS NULL, t.next_attempt_at, t.processed_at, t.created_at:history
FROM (:copies) v STRAIGHT_JOIN {outbox} t FORCE INDEX (PRIMARY) ON t.id = v.id AND t.created_ts = v.created_ts
WHERE t.status = 0
ORDER BY v.number
ON DUPLICATE KEY UPDATE :branch.status = :branch.status
