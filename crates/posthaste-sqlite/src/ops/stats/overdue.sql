-- When the oldest row that is overdue at time ?1 was first due, among the ?2 scheduled rows that are due soonest and the
-- first ?3 unscheduled rows, and how many rows those are. A row behind a pending scheduled row is left out, because it
-- is due no earlier than that one. schedule_retry.sql keeps the first due time of a delayed row.
-- Rows that are due after ?4 are not read.
SELECT min(CASE WHEN since <= ?1 AND NOT EXISTS (
    SELECT 1 FROM main.{outbox} b INDEXED BY {outbox_held}
    WHERE b.aggregate_type = r.aggregate_type AND b.aggregate_id = r.aggregate_id AND b.aggregate_id <> ''
      AND b.next_attempt_at IS NOT NULL AND b.seq < r.seq AND b.status = 0) THEN since END) AS since, count(*) AS examined,
    count(CASE WHEN is_later AND NOT has_failed THEN 1 END) AS delayed,
    count(CASE WHEN is_later AND has_failed THEN 1 END) AS backing_off
FROM (
    SELECT * FROM (
        SELECT seq, aggregate_type, aggregate_id,
               CASE WHEN last_error IS NULL AND (attempts = 0 OR next_attempt_at <= ?1) THEN next_attempt_at
                    WHEN status_at < 0 THEN -status_at ELSE created_at END AS since,
               next_attempt_at > ?1 AS is_later, last_error IS NOT NULL OR attempts > 0 AS has_failed
        FROM main.{outbox} INDEXED BY {outbox_waiting} WHERE status = 0 AND next_attempt_at <= ?4
        ORDER BY next_attempt_at LIMIT ?2)
    UNION ALL
    SELECT * FROM (
        SELECT seq, aggregate_type, aggregate_id, created_at, 0, 0
        FROM main.{outbox} INDEXED BY {outbox_ready} WHERE status = 0 AND next_attempt_at IS NULL
        ORDER BY seq LIMIT ?3)) r
