-- The columns that a conversion changes or that would conflict with it.
SELECT LOWER(COLUMN_NAME) AS name, COLUMN_COMMENT AS comment, COLUMN_DEFAULT IS NOT NULL AS has_default
FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = :database AND TABLE_NAME = :table
  AND (LOWER(COLUMN_NAME) IN ('id', 'seq') OR LOWER(EXTRA) LIKE '%auto_increment%')
