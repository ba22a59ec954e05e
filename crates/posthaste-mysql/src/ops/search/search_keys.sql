-- The first ids that match in an index of pending rows. That has another order, so the whole selection is read.
--
-- The inner LIMIT makes the server store the selection before it sorts. MariaDB 10.11 sometimes loses rows if it sorts
-- several lanes directly, in a partitioned table whose lane is a virtual column.
SELECT r.id
FROM (SELECT t.id FROM {outbox} t FORCE INDEX (:index) WHERE :source AND :range AND :conditions AND {has_state:t}
      LIMIT 9223372036854775807) r
ORDER BY r.id :direction LIMIT :limit
