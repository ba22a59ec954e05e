-- The condition that a message is due. Each arm reads an index of pending rows, and stops at its first match.
EXISTS (SELECT 1 FROM {outbox} {index} WHERE status = 0 AND next_attempt_at IS NULL)
OR EXISTS (SELECT 1 FROM {outbox} {index} WHERE status = 0 AND next_attempt_at IS NOT NULL AND next_attempt_at <= {now})
