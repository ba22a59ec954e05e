-- Adds an entry to each row that a repair has locked.
UPDATE {outbox} t FORCE INDEX (PRIMARY) SET :prepend WHERE (t.id, t.created_ts) IN (:rows)
