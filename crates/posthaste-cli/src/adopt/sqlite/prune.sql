-- Deletes a row of the adopted table, by its key, when a relay deletes the row's receipt.
CREATE TRIGGER {prune} AFTER DELETE ON {keys} WHEN substr(OLD.idempotency_key, 1, length({prefix})) = {prefix}
BEGIN
    DELETE FROM {source} WHERE {expired};
END;
