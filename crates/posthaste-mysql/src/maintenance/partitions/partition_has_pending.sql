-- Whether a partition has a row that must stay, using the status index. Only processed rows may go, and dead ones with
-- :include_dead. The table is named only once, as LOCK TABLES requires.
SELECT EXISTS (SELECT 1 FROM {outbox} PARTITION (:partition) FORCE INDEX (idx_status_id)
               WHERE status < -1 OR status = 0 OR status > 1 OR status = -1 AND NOT :include_dead) AS pending
