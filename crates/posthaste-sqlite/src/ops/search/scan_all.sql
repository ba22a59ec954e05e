-- All rows in a range, by primary key. scan.rs completes this and the other scan statements.
SELECT * FROM main.{outbox} NOT INDEXED WHERE seq BETWEEN ?1 AND ?2
