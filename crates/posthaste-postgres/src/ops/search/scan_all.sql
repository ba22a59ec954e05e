-- The matching rows in a range of the primary key.
SELECT {entry:t} FROM {outbox} t
WHERE t.id BETWEEN $1 AND $2 AND {matches:t}
