-- The dead rows in a range.
SELECT * FROM main.{outbox} INDEXED BY {outbox_dead} WHERE status = -1 AND seq BETWEEN ?1 AND ?2
