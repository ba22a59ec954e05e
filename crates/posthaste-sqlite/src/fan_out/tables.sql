-- The tables that match a pattern. Like SQLite's names, LIKE and lower() ignore only the case of ASCII letters.
SELECT lower(name) FROM main.sqlite_master WHERE type = 'table' AND name LIKE ?1 ESCAPE '!'
