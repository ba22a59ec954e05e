-- A column's character set, and the number of characters that always fit into it. The TEXT types are limited in bytes.
SELECT COALESCE(c.CHARACTER_SET_NAME, 'utf8mb4') AS charset, c.CHARACTER_OCTET_LENGTH DIV COALESCE(s.MAXLEN, 4) AS max_chars
FROM information_schema.COLUMNS c LEFT JOIN information_schema.CHARACTER_SETS s ON s.CHARACTER_SET_NAME = c.CHARACTER_SET_NAME
WHERE c.TABLE_SCHEMA = :database AND c.TABLE_NAME = :table AND LOWER(c.COLUMN_NAME) = :column
