-- The history of the row at a position, and what an entry needs from that row.
SELECT posthaste_history, last_error, attempts, id FROM main.{outbox} WHERE seq = ?1
