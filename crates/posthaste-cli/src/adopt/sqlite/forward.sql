-- The producer's conflict policy, as in INSERT OR FAIL, replaces those of a trigger, so the receipt must not conflict.
CREATE TRIGGER {forward_trigger} AFTER INSERT ON {source}
BEGIN
    INSERT INTO {enqueue} VALUES ({state}, {arguments});
    INSERT INTO {keys} (idempotency_key) SELECT {receipt} WHERE {key} IS NOT NULL AND NOT {has_receipt};
    UPDATE OR IGNORE {source} SET {mark} WHERE {key_name} = {key} AND {state} <> 1;
END;
