-- Processed messages of the past. `HistoryRows::fill` completes it.
INSERT INTO {db}.outbox (id, event_type, aggregate_type, aggregate_id, idempotency_key, payload, status, created_at, processed_at)
{rows}
SELECT UNHEX(CONCAT(LPAD(HEX(millis), 12, '0'), '70008000', LPAD(HEX(n), 12, '0'))), 'history', 'history', n, n,
       {payload}, 1, FROM_UNIXTIME(millis / 1000), FROM_UNIXTIME(millis / 1000)
FROM history
