-- Counts the unscheduled pending rows up to a limit, with an index-only scan.
SELECT count(*) FROM (
    SELECT 1 FROM main.{outbox} INDEXED BY {outbox_ready}
    WHERE status = 0 AND next_attempt_at IS NULL LIMIT ?1)
