-- As settle.sql, for the usual case that all records of the batch were processed.
WITH {fence:}, outcome AS MATERIALIZED (
    SELECT o.* FROM unnest($4, $5, $6, $7) AS o(id, seq, lane, token)
    WHERE ((o.lane, o.token) IN (SELECT lane, token FROM fence)) IS TRUE
), settled AS (
    UPDATE {outbox} t SET status = 1, next_attempt_at = NULL, processed_at = now()
    FROM outcome o
    WHERE t.id = ANY (ARRAY[o.id]) AND t.seq = o.seq AND t.lane = o.lane AND t.status = 0
    RETURNING 1
)
SELECT (SELECT count(*) FROM settled) AS applied, (SELECT array_agg(lane) FROM fence) AS lanes,
       (SELECT array_agg(token) FROM fence) AS tokens
