-- Each column's name, its type's name, whether it alone is the primary key, its character set, its constraints, whether
-- it may be NULL, counts up or is generated, its maximum length and its default. MariaDB shows a default as SQL. MySQL
-- omits the quotes of a string, and escapes those in an expression.
SELECT c.COLUMN_NAME, c.DATA_TYPE,
       (SELECT COUNT(*) = 1 AND MAX(s.COLUMN_NAME) = c.COLUMN_NAME FROM information_schema.STATISTICS s
        WHERE s.TABLE_SCHEMA = {schema} AND s.TABLE_NAME = {table} AND s.INDEX_NAME = 'PRIMARY'),
       CONCAT(c.CHARACTER_SET_NAME, ') COLLATE ', c.COLLATION_NAME),
       CONCAT_WS(' ', CAST(c.COLUMN_TYPE AS CHAR),
           (SELECT GROUP_CONCAT(CAST(k.CHECK_CLAUSE AS CHAR)) FROM information_schema.TABLE_CONSTRAINTS t
            JOIN information_schema.CHECK_CONSTRAINTS k ON k.CONSTRAINT_NAME = t.CONSTRAINT_NAME
            WHERE t.TABLE_SCHEMA = {schema} AND t.TABLE_NAME = {table} AND k.CONSTRAINT_SCHEMA = {schema}
              AND LOCATE(CAST(CONCAT('`', c.COLUMN_NAME, '` in (') AS BINARY), CAST(k.CHECK_CLAUSE AS BINARY)) IN (1, 2))),
       c.IS_NULLABLE = 'YES', c.EXTRA LIKE '%auto_increment%', COALESCE(LENGTH(c.GENERATION_EXPRESSION), 0) > 0,
       c.CHARACTER_MAXIMUM_LENGTH,
       CASE WHEN VERSION() LIKE '%MariaDB%' OR c.DATA_TYPE = 'bit' THEN c.COLUMN_DEFAULT
            WHEN c.EXTRA LIKE '%DEFAULT_GENERATED%' THEN REPLACE(c.COLUMN_DEFAULT, '\\''', '''')
            ELSE QUOTE(c.COLUMN_DEFAULT) END
FROM information_schema.COLUMNS c WHERE c.TABLE_SCHEMA = {schema} AND c.TABLE_NAME = {table}
ORDER BY c.ORDINAL_POSITION
