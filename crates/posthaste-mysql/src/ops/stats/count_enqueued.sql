-- Counts a range of ids, up to a limit. Ids begin with their creation time.
SELECT COUNT(*) AS total FROM (SELECT 1 FROM {outbox} FORCE INDEX (PRIMARY) WHERE id >= :low AND id < :high LIMIT 1000000) r
