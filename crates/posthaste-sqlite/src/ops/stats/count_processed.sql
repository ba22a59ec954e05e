-- Counts the processed rows among the ?1 oldest, because no index covers them.
SELECT count(CASE WHEN status = 1 THEN 1 END) AS processed, count(*) AS examined
FROM (SELECT status FROM main.{outbox} ORDER BY seq LIMIT ?1) oldest
