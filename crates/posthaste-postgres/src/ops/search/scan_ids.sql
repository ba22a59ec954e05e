-- The rows with the ids $1.
SELECT {entry:t} FROM {outbox} t
WHERE t.id = ANY ($1) AND {matches:t}
