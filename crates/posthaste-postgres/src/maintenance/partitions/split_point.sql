-- Where to end a partition that begins at $1, if more than $3 rows would come to it from the default one before $2.
SELECT id FROM {outbox_default} WHERE id >= $1 AND id < $2 ORDER BY id OFFSET $3 LIMIT 1
