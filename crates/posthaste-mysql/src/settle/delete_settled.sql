-- Deletes processed records instead of marking them. Only the multi-table form of DELETE accepts an index hint.
DELETE o FROM {outbox} o FORCE INDEX (PRIMARY)
WHERE (o.id, o.created_ts) IN (:rows) AND o.status = 0
