-- The id of the first earlier row of the same key that blocks a pending row, from one probe of the held_back index.
CASE WHEN {row}.aggregate_id <> '' THEN (
    SELECT b.id FROM {outbox} b WHERE b.aggregate_type = {row}.aggregate_type AND b.aggregate_id = {row}.aggregate_id
       AND b.aggregate_id <> '' AND b.next_attempt_at IS NOT NULL AND b.seq < {row}.seq ORDER BY b.seq LIMIT 1) END
