-- A receipt without a row. It precedes all others, so none has expired while it exists.
INSERT IGNORE INTO {keys} (idempotency_key) VALUES ({first_receipt});

-- A repeated adoption already has receipts, which must not expire before it.
UPDATE {keys} SET created_at = (SELECT oldest - INTERVAL 1 SECOND FROM (SELECT MIN(created_at) AS oldest FROM {keys}) AS ages)
WHERE idempotency_key = {first_receipt} AND {is_repeated};
