-- Whether any row blocks its key. Usually none does, and then no row needs a lookup of its blockers.
SELECT EXISTS (
    SELECT 1 FROM main.{outbox} INDEXED BY {outbox_held}
    WHERE next_attempt_at IS NOT NULL AND aggregate_id <> '')
