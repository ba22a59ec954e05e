-- The start of a retention period of $1 microseconds, in milliseconds, and the id that precedes the $2 newest ones. Ids
-- whose time is in the future do not count: they may be random.
SELECT (extract(epoch FROM now()) * 1000)::bigint - $1 / 1000 AS start, (
    SELECT id FROM {outbox}
    WHERE id < (SELECT rpad(lpad(to_hex((extract(epoch FROM now()) * 1000)::bigint), 12, '0'), 32, '0')::uuid)
    ORDER BY id DESC OFFSET $2 LIMIT 1
) AS last
