-- Each column's name, its declared type, and whether it alone is the primary key.
SELECT name, lower(type), pk = 1 AND max(pk) OVER () = 1, NULL, NULL FROM pragma_table_xinfo({table}) ORDER BY cid
