-- The matching scheduled rows in a range of positions. The filter selects those that have failed.
SELECT {entry_columns:t} FROM {outbox} t
WHERE t.status = 0 AND t.next_attempt_at IS NOT NULL AND t.seq BETWEEN $1 AND $2 AND {scan_filter:t}
