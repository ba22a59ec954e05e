-- The id at position ?1, the highest position ever assigned, and the id at that position.
SELECT (SELECT id FROM main.{outbox} WHERE seq = ?1) AS id_at_previous, h.seq AS highest,
       (SELECT id FROM main.{outbox} WHERE seq = h.seq) AS highest_id
FROM (SELECT max(coalesce((SELECT max(seq) FROM main.{outbox}), 0),
                 coalesce((SELECT CAST(seq AS INTEGER) FROM main.sqlite_sequence WHERE name = ?2 COLLATE NOCASE), 0)) AS seq) h
