-- The databases that match a regular expression or are the store's own, with a null table, and their matching tables.
-- It reads only names, for which MariaDB opens no table. The collations of these columns differ between servers.
SELECT db, name FROM (
    SELECT CONVERT(SCHEMA_NAME USING utf8mb4) COLLATE utf8mb4_bin AS db, NULL AS name FROM information_schema.SCHEMATA
    UNION ALL
    SELECT CONVERT(TABLE_SCHEMA USING utf8mb4) COLLATE utf8mb4_bin, CONVERT(TABLE_NAME USING utf8mb4) COLLATE utf8mb4_bin
    FROM information_schema.TABLES WHERE CONVERT(TABLE_NAME USING utf8mb4) COLLATE utf8mb4_bin REGEXP :tables
) objects
WHERE (db REGEXP :databases OR db = :own)
  AND db NOT IN ('information_schema', 'mysql', 'mysql_innodb_cluster_metadata', 'ndbinfo', 'performance_schema', 'sys')
