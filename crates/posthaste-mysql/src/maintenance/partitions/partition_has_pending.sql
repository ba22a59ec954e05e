-- Whether a partition has a row that is neither processed nor dead, using the status index. The table is named only
-- once, as LOCK TABLES requires.
SELECT EXISTS (SELECT 1 FROM {outbox} PARTITION (:partition) FORCE INDEX (idx_status_id)
               WHERE status < -1 OR status = 0 OR status > 1) AS pending
