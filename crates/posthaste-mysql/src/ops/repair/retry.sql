-- Makes locked delayed or failed rows due. They stay scheduled, and so keep blocking their keys.
UPDATE {outbox} t FORCE INDEX (PRIMARY)
SET :history
    next_attempt_at = NOW(6)
WHERE (id, created_ts) IN (:rows)
