-- A receipt without a row. It precedes all others, so none has expired while it exists.
INSERT OR IGNORE INTO {keys} (idempotency_key) VALUES ({first_receipt});

-- A repeated adoption already has receipts, which must not expire before it.
UPDATE {keys} SET seq = (SELECT min(seq) - 1 FROM {keys}), created_at = (SELECT min(created_at) FROM {keys})
WHERE idempotency_key = {first_receipt} AND {is_repeated};
