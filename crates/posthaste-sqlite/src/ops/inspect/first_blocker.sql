-- The first row that blocks the row at position ?1. It is delayed, due, or dead and parking its key.
-- The key is compared as it is stored, because it may not be valid text.
SELECT blocker.seq, blocker.id
FROM main.{outbox} AS blocked CROSS JOIN main.{outbox} AS blocker INDEXED BY {outbox_held}
WHERE blocked.seq = ?1
  AND blocker.aggregate_type = blocked.aggregate_type AND blocker.aggregate_id = blocked.aggregate_id
  AND blocker.aggregate_id <> '' AND blocker.next_attempt_at IS NOT NULL AND blocker.seq < ?1
ORDER BY blocker.seq
LIMIT 1
