-- The matching dead rows in a range of positions.
SELECT {entry:t} FROM {outbox} t
WHERE t.status = -1 AND t.seq BETWEEN $1 AND $2 AND {matches:t}
