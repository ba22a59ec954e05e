-- Inserts the pending messages into a branch. An adopted table may have nulls, and headers that are not an object. Those
-- become one header, as they do when they are read.
INSERT INTO :branch (id, aggregate_type, aggregate_id, event_type, payload, tombstone, content_type, idempotency_key,
                     next_attempt_at, created_at, headers)
SELECT t.id, COALESCE(t.aggregate_type, ''), COALESCE(t.aggregate_id, ''), COALESCE(t.event_type, ''),
       COALESCE(t.payload, ''), t.tombstone OR t.payload IS NULL, t.content_type, t.idempotency_key,
       t.next_attempt_at, t.created_at,
       JSON_SET(CASE WHEN t.headers IS NULL THEN JSON_OBJECT()
                     WHEN NOT JSON_VALID(t.headers) THEN JSON_OBJECT('headers', CONCAT(t.headers, ''))
                     WHEN JSON_TYPE(t.headers) = 'OBJECT' THEN t.headers
                     WHEN JSON_TYPE(t.headers) = 'NULL' THEN JSON_OBJECT()
                     ELSE JSON_OBJECT('headers', CONCAT(t.headers, '')) END,
                :path, CONCAT(COALESCE(:major, 0), ''))
FROM {outbox} t FORCE INDEX (PRIMARY) WHERE (t.id, t.created_ts) IN (:rows) AND t.status = 0
ORDER BY t.:order, t.id
ON DUPLICATE KEY UPDATE :branch.status = :branch.status
