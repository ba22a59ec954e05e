-- The row is forwarded after the INSERT, which has an AUTO_INCREMENT id by then and has passed the unique keys. A trigger
-- cannot update its own table, so another one marks the row beforehand, and passes on its state. If only the first trigger
-- exists, rows are duplicated rather than lost.
CREATE TRIGGER {forward_trigger} AFTER INSERT ON {source} FOR EACH ROW
BEGIN
    DECLARE posthaste_state INT DEFAULT {state};
    DECLARE posthaste_rows INT;
    SET posthaste_state = COALESCE({variable}, posthaste_state), {variable} = NULL;
    SET posthaste_rows = {enqueue}(posthaste_state, {arguments});
    IF {key} IS NOT NULL THEN
        INSERT INTO {keys} (idempotency_key) VALUES ({receipt}) ON DUPLICATE KEY UPDATE created_at = NOW(6);
    END IF;
END;

CREATE TRIGGER {mark_trigger} BEFORE INSERT ON {source} FOR EACH ROW BEGIN SET {variable} = {state}; IF {variable} <> 1 THEN SET {mark_new}; END IF; END;
