-- Counts the dead rows up to a limit, with an index-only scan.
SELECT count(*) FROM (
    SELECT 1 FROM main.{outbox} INDEXED BY {outbox_dead} WHERE status = -1 LIMIT ?1)
