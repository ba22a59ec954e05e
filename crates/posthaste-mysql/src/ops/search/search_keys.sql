-- The first ids that match in an index of pending rows. That has another order, so the whole selection is read.
SELECT t.id FROM {outbox} t FORCE INDEX (:index) WHERE :source AND :range AND :conditions AND {has_state:t}
ORDER BY t.id :direction LIMIT :limit
