-- Deletes a row of the adopted table, by its key, when a relay deletes the row's receipt.
CREATE TRIGGER {prune} AFTER DELETE ON {keys} FOR EACH ROW
BEGIN
    -- A changed table must not stop the retention of other keys.
    DECLARE CONTINUE HANDLER FOR 1054, 1142, 1143, 1146, 1451 BEGIN END;
    -- A payload that is too large for a JSON outbox exists only in the row.
    IF LEFT(OLD.idempotency_key, LENGTH({prefix})) = {prefix} THEN
        DELETE FROM {source} WHERE {expired} AND NOT {is_payload_kept};
    END IF;
END;
