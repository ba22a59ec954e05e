-- The highest position assigned so far, even if its row is deleted.
SELECT seq FROM main.sqlite_sequence WHERE name = ?1 COLLATE NOCASE
