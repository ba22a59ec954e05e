-- The rows of the outbox, counted up to a limit and estimated, and the space that it takes with its indexes.
SELECT (SELECT COUNT(*) FROM (SELECT 1 FROM {outbox} LIMIT :limit) t) AS counted,
       COALESCE(TABLE_ROWS, 0) AS estimated, COALESCE(DATA_LENGTH + INDEX_LENGTH, 0) AS bytes
FROM information_schema.TABLES WHERE TABLE_SCHEMA = :database AND TABLE_NAME = :table
