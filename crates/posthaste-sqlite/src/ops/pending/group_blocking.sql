-- The first ?1 rows of the index of blocking rows, by blocker.
SELECT CASE WHEN r.status = 0 THEN (
    SELECT b.id FROM main.{outbox} b INDEXED BY {outbox_held}
    WHERE b.aggregate_type = r.aggregate_type AND b.aggregate_id = r.aggregate_id AND b.aggregate_id <> ''
      AND b.next_attempt_at IS NOT NULL AND b.seq < r.seq ORDER BY b.seq LIMIT 1) END AS blocker, count(*) AS total, min(r.seq) AS first_seq
FROM (SELECT seq, status, aggregate_type, aggregate_id FROM main.{outbox} INDEXED BY {outbox_held}
      WHERE next_attempt_at IS NOT NULL AND aggregate_id <> '' LIMIT ?1) r
GROUP BY blocker
