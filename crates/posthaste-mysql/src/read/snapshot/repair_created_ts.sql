-- Gives rows the created_ts of their ids, by which a settle finds them. On MariaDB it is a plain column, which is left wrong by a
-- trigger that makes ids, or by a producer that writes it. Where that makes one of two rows of the same id, the other is given up.
UPDATE IGNORE {outbox} FORCE INDEX (PRIMARY) SET created_ts = CONV(SUBSTR(HEX(id), 1, 12), 16, 10) DIV 1000
WHERE id IN (:ids);
UPDATE {outbox} FORCE INDEX (PRIMARY)
SET status = -1, parked = 0, next_attempt_at = NULL, processed_at = NOW(6), last_error = 'another message has the same id'
WHERE id IN (:ids) AND created_ts <> CONV(SUBSTR(HEX(id), 1, 12), 16, 10) DIV 1000 AND status = 0
