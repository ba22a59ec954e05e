-- The id $2 rows after $1, or before it if $3. It bounds one step of a scan.
SELECT CASE WHEN $3
    THEN (SELECT id FROM {outbox} WHERE id < $1 ORDER BY id DESC OFFSET $2 - 1 LIMIT 1)
    ELSE (SELECT id FROM {outbox} WHERE id > $1 ORDER BY id OFFSET $2 - 1 LIMIT 1)
END
