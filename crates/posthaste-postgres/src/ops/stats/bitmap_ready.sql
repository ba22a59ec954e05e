-- Up to $1 ready rows in physical order. See bloat.rs.
SELECT id AS pending_id FROM {outbox} WHERE status = 0 AND next_attempt_at IS NULL LIMIT $1
