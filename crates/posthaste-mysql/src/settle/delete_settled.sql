-- Deletes processed records instead of marking them. Only the multi-table form of DELETE accepts an index hint.
-- Its target has no alias, because that needs a default database, which a shared connection lacks.
-- status is outside the primary key, so the forced index is searched and never scanned.
DELETE {outbox} FROM {outbox} FORCE INDEX (PRIMARY)
WHERE (id, created_ts) IN (:rows) AND status = 0
