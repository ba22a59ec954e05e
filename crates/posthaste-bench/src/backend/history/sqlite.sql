-- Processed messages of the past. `HistoryRows::fill` completes it.
INSERT INTO outbox (id, event_type, aggregate_type, aggregate_id, idempotency_key, payload, status, created_at, status_at)
{rows}
SELECT printf('%08x-%04x-7000-8000-%012x', millis >> 16, millis & 0xffff, n), 'history', 'history', n, n,
       CAST({payload} AS BLOB), 1, millis, millis
FROM history
