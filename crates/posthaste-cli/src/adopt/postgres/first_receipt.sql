-- A receipt without a row. It precedes all others, so none has expired while it exists.
INSERT INTO {keys} (key) VALUES ({first_receipt}) ON CONFLICT DO NOTHING;

-- A repeated adoption already has receipts, which must not expire before it.
UPDATE {keys} SET created_at = (SELECT min(created_at) - INTERVAL '1' SECOND FROM {keys})
WHERE key = {first_receipt} AND {is_repeated};
