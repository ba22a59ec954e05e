-- The long values of rows in a branch. Locks nothing.
SELECT :overflow AS overflow FROM {outbox} t FORCE INDEX (PRIMARY) WHERE (t.id, t.created_ts) IN (:rows)
