-- The definition has the current AUTO_INCREMENT counter, which MySQL's information_schema caches for a day.
SHOW CREATE TABLE {outbox}
