-- The tables of one database that match a pattern. It reads only names, for which MariaDB opens no table. The server lists
-- only the tables on which the user has a privilege.
SELECT TABLE_NAME AS name, @@lower_case_table_names <> 0 AS ignores_case FROM information_schema.TABLES
WHERE TABLE_SCHEMA = :database
  AND LOWER(CONVERT(TABLE_NAME USING utf8mb4)) COLLATE utf8mb4_bin LIKE LOWER(:pattern) ESCAPE '!'
