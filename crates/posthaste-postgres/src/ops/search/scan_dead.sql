-- The matching dead rows in a range of positions.
SELECT {entry_columns:t} FROM {outbox} t
WHERE t.status = -1 AND t.seq BETWEEN $1 AND $2 AND {scan_filter:t}
