-- The id at a position, the highest position that was ever used, and the id there.
SELECT (SELECT id FROM main.{outbox} WHERE seq = ?1), h.seq, (SELECT id FROM main.{outbox} WHERE seq = h.seq)
FROM (SELECT max(coalesce((SELECT max(seq) FROM main.{outbox}), 0),
                 coalesce((SELECT CAST(seq AS INTEGER) FROM main.sqlite_sequence WHERE name = ?2 COLLATE NOCASE), 0)) AS seq) h
