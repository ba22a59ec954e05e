-- The effect, kind, name and definition of each rule of the table. Only the definitions tell what CHECK constraints and
-- triggers do. The mark is skipped if it violates a unique index.
SELECT 'defines', type, name, sql FROM sqlite_master
WHERE tbl_name = {table} COLLATE NOCASE AND type IN ('table', 'trigger') AND NOT instr(sql, 'posthaste:adopted:')
UNION ALL
SELECT 'restricts', 'index', i.name, c.name FROM pragma_index_list({table}) i, pragma_index_info(i.name) c WHERE i."unique"
