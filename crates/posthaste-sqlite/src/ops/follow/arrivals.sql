-- Up to ?2 rows after the position ?1, by primary key.
SELECT seq, id, headers FROM main.{outbox} NOT INDEXED WHERE seq > ?1 ORDER BY seq LIMIT ?2
