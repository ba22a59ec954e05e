-- Counts the processed rows among the $1 oldest. No index has them.
SELECT count(CASE WHEN status = 1 THEN 1 END) AS processed, count(*) AS examined
FROM (SELECT status FROM {outbox} ORDER BY id LIMIT $1) oldest
