-- The position that precedes the ?1 newest rows.
SELECT seq FROM main.{outbox} NOT INDEXED ORDER BY seq DESC LIMIT 1 OFFSET ?1
