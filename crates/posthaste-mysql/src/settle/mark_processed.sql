-- Marks records as processed. Full primary keys in ascending order make each row a separate lookup, so no other row is
-- touched, regardless of the table's statistics. fence.sql has locked the lanes. If MySQL sets updated_at itself, it
-- computes the generated columns twice.
UPDATE {outbox} FORCE INDEX (PRIMARY) SET status = 1, next_attempt_at = NULL, processed_at = NOW(6), updated_at = NOW(6)
WHERE (id, created_ts) IN (:rows) AND status = 0
