-- Numbers a range of the primary key so that every row keeps its position. AUTO_INCREMENT would replace a 0. Retention
-- may depend on updated_at, so that is preserved.
UPDATE {outbox} FORCE INDEX (PRIMARY)
SET seq = GREATEST(COALESCE(CAST(UNIX_TIMESTAMP(created_at) * 1000000 AS SIGNED), 0), 1), updated_at = updated_at
WHERE id BETWEEN :low AND :high
