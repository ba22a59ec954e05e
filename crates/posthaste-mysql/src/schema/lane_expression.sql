-- The expression that assigns lanes. It ends in their number, and outlives the rows of the lane table.
SELECT GENERATION_EXPRESSION AS expression FROM information_schema.COLUMNS
WHERE TABLE_SCHEMA = :database AND TABLE_NAME = :table AND COLUMN_NAME = 'lane'
