-- Each trigger's name, and whether it fires.
SELECT name, 1, NULL FROM sqlite_master WHERE type = 'trigger' AND tbl_name = {table} COLLATE NOCASE
