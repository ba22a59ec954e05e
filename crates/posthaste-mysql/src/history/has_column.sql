-- A row if the table has the column.
SELECT 1 FROM information_schema.COLUMNS
WHERE TABLE_SCHEMA = :database AND TABLE_NAME = :table AND COLUMN_NAME = 'posthaste_history'
