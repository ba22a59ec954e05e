-- Makes a processed row pending. It is scheduled, so that the table itself keeps later rows of its key from overtaking it.
-- Its first due time (see schedule_retry.sql) is an odd millisecond, by which relays tell a replay from earlier deliveries.
UPDATE main.{outbox} SET status = 0, status_at = -((?2 - 1) | 1), next_attempt_at = (?2 - 1) | 1, attempts = 0, last_error = NULL
WHERE seq = ?1 AND status = 1
