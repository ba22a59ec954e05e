-- The size of a partition's first rows. It includes uncommitted rows, which may commit while a change waits for its lock.
SELECT COUNT(*) AS total, CAST(COALESCE(SUM(bytes), 0) AS SIGNED) AS bytes
FROM (SELECT OCTET_LENGTH(payload) AS bytes FROM {outbox} PARTITION (:partition) LIMIT :limit) r
