-- Each trigger's name, whether it fires, and its code.
SELECT name, 1, NULL, sql FROM sqlite_master WHERE type = 'trigger' AND tbl_name = {table} COLLATE NOCASE
