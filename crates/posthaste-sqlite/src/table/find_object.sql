-- Whether a name is in use. SQLite's names are case-insensitive for ASCII letters.
SELECT name FROM main.sqlite_master WHERE name = ?1 COLLATE NOCASE
