-- The columns that a read needs of the row t. Large or unwanted payloads are omitted, and load_payloads.sql loads those
-- that turn out to be needed. Only a scheduled row that has failed has a retry_due, which is 0 for an invalid date.
t.aggregate_type, t.aggregate_id, t.event_type, t.content_type, t.headers, t.idempotency_key, t.attempt_count,
t.tombstone OR t.payload IS NULL AS tombstone, OCTET_LENGTH(t.payload) AS bytes,
IF(OCTET_LENGTH(t.payload) <= :max_payload AND (:wanted), t.payload, NULL) AS payload, t.lane,
CAST(UNIX_TIMESTAMP(t.created_at) * 1000000 AS SIGNED) AS created,
IF(t.next_attempt_at IS NULL, NULL, CAST(UNIX_TIMESTAMP(t.processed_at) * 1000000 AS SIGNED)) AS first_due,
IF(t.next_attempt_at IS NULL OR t.last_error IS NULL, NULL,
   COALESCE(CAST(UNIX_TIMESTAMP(t.next_attempt_at) * 1000000 AS SIGNED), 0)) AS retry_due
