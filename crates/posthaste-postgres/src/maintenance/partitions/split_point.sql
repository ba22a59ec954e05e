-- The upper bound for a partition that starts at $1, if the default partition has more than $3 rows between $1 and $2.
SELECT id FROM {outbox_default} WHERE id >= $1 AND id < $2 ORDER BY id OFFSET $3 LIMIT 1
