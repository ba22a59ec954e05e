-- Adds an entry to a row that a repair has locked.
UPDATE {outbox} t FORCE INDEX (PRIMARY) SET :prepend WHERE (t.id, t.created_ts) IN (:rows)
