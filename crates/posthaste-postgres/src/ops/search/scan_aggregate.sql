-- The matching rows of one key in a range of ids, by the optional index.
SELECT {entry_columns:t} FROM {outbox} t
WHERE t.aggregate_type = $3 AND t.aggregate_id = $4 AND t.aggregate_id <> '' AND t.id BETWEEN $1 AND $2 AND {scan_filter:t}
