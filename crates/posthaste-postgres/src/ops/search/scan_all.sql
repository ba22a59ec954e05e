-- The matching rows in a range of the primary key.
SELECT {entry_columns:t} FROM {outbox} t
WHERE t.id BETWEEN $1 AND $2 AND {scan_filter:t}
