-- The id that bounds one step of a scan. It reads only the index.
SELECT t.id FROM {outbox} t FORCE INDEX (:index) WHERE :source AND :range AND t.id <> :start
ORDER BY t.id :direction LIMIT 1 OFFSET :offset
