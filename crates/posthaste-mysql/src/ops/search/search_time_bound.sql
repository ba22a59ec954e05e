-- The key that bounds one step of a scan by time. It reads only the optional index.
SELECT t.id, CAST(UNIX_TIMESTAMP(t.created_at) * 1000000 AS SIGNED) AS created
FROM {outbox} t FORCE INDEX (:index) WHERE :source AND :range
ORDER BY t.created_at :direction, t.id :direction LIMIT 1 OFFSET :offset
