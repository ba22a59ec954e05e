-- Each column's name, its declared type, whether it alone is the primary key, and the table's definition.
SELECT name, lower(type), pk = 1 AND max(pk) OVER () = 1, NULL,
       (SELECT t.sql FROM sqlite_master t WHERE t.type = 'table' AND t.name = {table} COLLATE NOCASE)
FROM pragma_table_xinfo({table}) ORDER BY cid
