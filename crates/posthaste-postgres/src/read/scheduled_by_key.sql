-- The scheduled rows of some keys, from the held_back index, without payloads.
--
-- $1..$4 the ranges: type and id of the key, the position after which to start, limit. $5 the admitted positions.
SELECT k.ord, h.*
FROM unnest($1, $2, $3, $4) WITH ORDINALITY AS k(aggregate_type, aggregate_id, after, max_rows, ord)
CROSS JOIN LATERAL (
    SELECT h.id, h.lane, h.seq, h.status = 0 AND h.next_attempt_at <= now() AS is_due FROM {outbox} h
    WHERE h.aggregate_type = k.aggregate_type AND h.aggregate_id = k.aggregate_id AND h.seq > k.after
      AND h.aggregate_id <> '' AND h.next_attempt_at IS NOT NULL AND h.status <> 1 AND h.seq NOT IN (SELECT unnest($5))
    ORDER BY h.seq LIMIT k.max_rows
) h
