-- The unscheduled rows of the scans, one after another. The argument is the condition that the row t is not blocked.
(SELECT CASE WHEN r.wanted THEN 2::smallint ELSE 3::smallint END, s.ord, r.seq, r.id, NULL, r.event_type, r.aggregate_type,
       r.aggregate_id, CASE WHEN r.wanted AND octet_length(r.payload) <= $11 THEN r.payload END,
       CASE WHEN r.wanted AND octet_length(r.payload) > $11 THEN octet_length(r.payload) END, r.content_type,
       CASE WHEN r.wanted AND pg_column_size(r.headers) > 8 THEN r.headers::text END, r.idempotency_key,
       CASE WHEN r.attempts <> 0 THEN r.attempts END, r.created_at, NULL, r.row_ctid
FROM scan s
CROSS JOIN LATERAL (
    SELECT t.*, {row_ctid:t} AS row_ctid, {is_wanted:t} AND {row} AS wanted
    FROM {outbox} t
    WHERE t.lane = s.lane AND t.status = 0 AND t.next_attempt_at IS NULL AND t.seq > s.after AND t.seq <= s.until
    ORDER BY t.seq LIMIT s.max_rows
    OFFSET 0
) r
LIMIT $13)
