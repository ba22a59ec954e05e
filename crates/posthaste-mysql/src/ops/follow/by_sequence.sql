-- The first rows in ranges of the sequence. Outside a branch, the index covers it.
SELECT t.id, t.seq AS major, :origin AS origin FROM {outbox} t FORCE INDEX (posthaste_seq)
WHERE :ranges ORDER BY t.seq LIMIT :limit
