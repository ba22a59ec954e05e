-- Pending rows by whole primary keys. The blocker is looked up only if the caller has not done so for each key.
SELECT t.next_attempt_at IS NULL AS ready, {entry:t}, {record:t},
       IF(:with_blocker, {blocker:t}, NULL) AS blocker
FROM {outbox} t FORCE INDEX (PRIMARY)
WHERE (t.id, t.created_ts) IN (:rows) AND t.status = 0
