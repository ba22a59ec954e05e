-- All rows in a range, by primary key. `queries` uses this and the other scan statements as subqueries.
SELECT * FROM main.{outbox} NOT INDEXED WHERE seq BETWEEN ?1 AND ?2
