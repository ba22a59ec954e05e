-- The pending rows with the highest ids, down to a given id.
SELECT t.id, :major AS major, NULL AS origin FROM {outbox} t FORCE INDEX (idx_status_id)
WHERE t.status = 0 AND t.id >= :lowest ORDER BY t.id DESC LIMIT :limit
