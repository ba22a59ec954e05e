-- Sets created_ts to the time in the id, by which a settle finds a row. On MariaDB it is a plain column, which a
-- trigger that generates ids, or a producer that writes it, can leave wrong. If the correction would duplicate the
-- primary key of another row with the same id, the row is dead-lettered instead.
UPDATE IGNORE {outbox} FORCE INDEX (PRIMARY) SET created_ts = CONV(SUBSTR(HEX(id), 1, 12), 16, 10) DIV 1000
WHERE id IN (:ids);
UPDATE {outbox} FORCE INDEX (PRIMARY)
SET status = -1, parked = 0, next_attempt_at = NULL, processed_at = NOW(6), last_error = 'another message has the same id'
WHERE id IN (:ids) AND created_ts <> CONV(SUBSTR(HEX(id), 1, 12), 16, 10) DIV 1000 AND status = 0
