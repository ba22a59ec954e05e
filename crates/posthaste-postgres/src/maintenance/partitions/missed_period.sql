-- The period ($1: day or month) of the default partition's first row with an id from $2 up to, but excluding, $3.
SELECT {period_columns:p}
FROM (
    SELECT date_trunc($1, to_timestamp(('x' || left(replace(id::text, '-', ''), 12))::bit(48)::bigint / 1000.0) AT TIME ZONE 'UTC') AS p
    FROM {outbox_default} WHERE id >= $2 AND id < $3 ORDER BY id LIMIT 1
) first
