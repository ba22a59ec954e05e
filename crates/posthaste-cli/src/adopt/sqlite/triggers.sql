-- The triggers of a table, or of the whole database. The columns are those of postgres/triggers.sql.
SELECT name, 1, NULL, sql, '', tbl_name, '', '', 0 FROM sqlite_master WHERE type = 'trigger'
  AND tbl_name = {table} COLLATE NOCASE
