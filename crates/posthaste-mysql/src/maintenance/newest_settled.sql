-- The id that precedes the newest settled rows. Ids whose time is in the future do not count: they may be random.
SELECT id FROM {outbox} FORCE INDEX (idx_status_id) WHERE status = :status AND id < :now ORDER BY id DESC LIMIT 1 OFFSET :limit
