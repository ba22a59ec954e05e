-- Each column's name, its declared type, whether it alone is the primary key, the table's definition, and whether the
-- column may be NULL, is the rowid or is generated. The last value is its default. Every other primary key has an index.
SELECT name, lower(type), pk = 1 AND max(pk) OVER () = 1, NULL,
       (SELECT t.sql FROM sqlite_master t WHERE t.type = 'table' AND t.name = {table} COLLATE NOCASE),
       NOT "notnull", pk = 1 AND NOT EXISTS (SELECT 1 FROM pragma_index_list({table}) WHERE origin = 'pk'), hidden > 1, NULL,
       dflt_value
FROM pragma_table_xinfo({table}) ORDER BY cid
