-- Deletes locked dead rows.
DELETE {outbox} FROM {outbox} FORCE INDEX (PRIMARY) WHERE (id, created_ts) IN (:rows) AND status = -1
