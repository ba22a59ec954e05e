-- The periods ($1: day or month) from the previous one until $2 microseconds from now.
SELECT {period_columns:p}
FROM generate_series(date_trunc($1, now() AT TIME ZONE 'UTC') - ('1 ' || $1)::interval,
                     (now() + $2 * interval '1 microsecond') AT TIME ZONE 'UTC', ('1 ' || $1)::interval) p
