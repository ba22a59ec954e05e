-- Records the attempt count, before an attempt or when a row is released.
UPDATE main.{outbox} SET attempts = ?3 WHERE seq = ?1 AND (id = ?2 OR ?2 IS NULL) AND status = 0
