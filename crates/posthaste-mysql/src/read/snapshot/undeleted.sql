-- Those of these rows that no transaction has deleted. It runs at READ UNCOMMITTED.
-- status is outside the primary key, so the forced index is searched and never scanned.
SELECT id, status FROM {outbox} FORCE INDEX (PRIMARY) WHERE (id, created_ts) IN (:rows)
