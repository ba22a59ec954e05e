-- The highest position that the table ?1 has assigned. The second term makes a missing table an error.
SELECT coalesce((SELECT seq FROM main.sqlite_sequence WHERE name = ?1 COLLATE NOCASE), (SELECT max(seq) FROM main.{outbox}), 0)
