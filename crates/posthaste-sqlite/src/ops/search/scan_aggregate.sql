-- The rows of one key in a range, by the optional index.
SELECT * FROM main.{outbox} INDEXED BY {outbox_by_aggregate}
WHERE aggregate_type = ?3 AND aggregate_id = ?4 AND aggregate_id <> '' AND seq BETWEEN ?1 AND ?2
