-- The table's definition, which alone has its CHECK constraints, and the triggers that can refuse an UPDATE.
SELECT type, name, sql FROM sqlite_master
WHERE tbl_name = {table} COLLATE NOCASE AND (type = 'table' OR type = 'trigger' AND sql LIKE '%UPDATE%ON%BEGIN%RAISE%')
