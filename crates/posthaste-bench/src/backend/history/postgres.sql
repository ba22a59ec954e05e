-- Processed messages of the past. `HistoryRows::fill` completes it.
INSERT INTO {schema}.outbox (id, event_type, aggregate_type, aggregate_id, idempotency_key, payload, status, created_at, processed_at)
{rows}
SELECT (lpad(to_hex(millis), 12, '0') || '70008000' || lpad(to_hex(n), 12, '0'))::uuid, 'history', 'history', n::text, n::text,
       {payload}, 1, to_timestamp(millis / 1000.0), to_timestamp(millis / 1000.0)
FROM history
