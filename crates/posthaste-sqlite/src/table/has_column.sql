-- Whether a table has a column.
SELECT 1 FROM pragma_table_info(?1, 'main') WHERE name = ?2
