-- The tables of the file. SQLite ignores the case of their names.
SELECT '', lower(name) FROM sqlite_master WHERE type = 'table'
