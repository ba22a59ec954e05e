-- Counts up to ?1 unscheduled rows, ?2 rows that are due at time ?4, and ?3 later rows, from their indexes.
SELECT (SELECT count(*) FROM (SELECT 1 FROM main.{outbox} INDEXED BY {outbox_ready}
        WHERE status = 0 AND next_attempt_at IS NULL LIMIT ?1)) AS unscheduled,
       (SELECT count(*) FROM (SELECT 1 FROM main.{outbox} INDEXED BY {outbox_waiting}
        WHERE status = 0 AND next_attempt_at <= ?4 LIMIT ?2)) AS due,
       (SELECT count(*) FROM (SELECT 1 FROM main.{outbox} INDEXED BY {outbox_waiting}
        WHERE status = 0 AND next_attempt_at > ?4 LIMIT ?3)) AS later
