-- As unfinished_keys.sql, in a table without that index. Each part has a partial index, so no published row is read.
-- IS TRUE makes the planner look each row up in a hash table of the keys, instead of comparing it with every key.
SELECT idempotency_key AS key FROM (
    SELECT idempotency_key FROM {outbox} WHERE status = 0 AND next_attempt_at IS NULL
    UNION ALL
    SELECT idempotency_key FROM {outbox} WHERE status = 0 AND next_attempt_at IS NOT NULL
    UNION ALL
    SELECT idempotency_key FROM {outbox} WHERE status = -1
) unfinished
WHERE (idempotency_key IN (SELECT key FROM expired)) IS TRUE
