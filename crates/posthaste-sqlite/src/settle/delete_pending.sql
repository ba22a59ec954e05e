-- Settles a published row if processed rows are not kept.
DELETE FROM main.{outbox} WHERE seq = ?1 AND (id = ?2 OR ?2 IS NULL) AND status = 0
