-- The rows of the outbox, counted up to ?1, and the size of the file. The estimate assumes that later positions have no gaps.
SELECT count(*) AS counted, count(*) + coalesce((SELECT max(seq) FROM main.{outbox}) - max(seq), 0) AS estimated,
       (SELECT page_count * page_size FROM pragma_page_count, pragma_page_size) AS bytes
FROM (SELECT seq FROM main.{outbox} ORDER BY seq LIMIT ?1)
