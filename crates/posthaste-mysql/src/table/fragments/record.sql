-- What a read takes of the row t. Payloads that are not wanted or large are left out: those that are wanted after all are asked
-- for by load_payloads.sql.
t.aggregate_type, t.aggregate_id, t.event_type, t.content_type, t.headers, t.idempotency_key, t.attempt_count,
t.tombstone OR t.payload IS NULL AS tombstone, OCTET_LENGTH(t.payload) AS bytes,
IF(OCTET_LENGTH(t.payload) <= :max_payload AND (:wanted), t.payload, NULL) AS payload, t.lane,
CAST(UNIX_TIMESTAMP(t.created_at) * 1000000 AS SIGNED) AS created
