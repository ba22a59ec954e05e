-- A row if adding a column copies the table. MariaDB does that if a virtual column is indexed, as in an adopted table.
SELECT 1 FROM information_schema.COLUMNS
WHERE TABLE_SCHEMA = :database AND TABLE_NAME = :table AND COLUMN_NAME = 'lane' AND LOCATE('VIRTUAL', EXTRA)
    AND LOCATE('MariaDB', VERSION())
