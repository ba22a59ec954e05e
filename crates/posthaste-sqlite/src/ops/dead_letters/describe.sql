-- The event type and the error of a dead row.
SELECT event_type, coalesce(last_error, '') FROM main.{outbox} WHERE seq = ?1 AND status = -1
