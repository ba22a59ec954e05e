-- The stretches of time ($1 day or month) from the last one until so many microseconds ahead ($2).
SELECT {period_columns:p}
FROM generate_series(date_trunc($1, now() AT TIME ZONE 'UTC') - ('1 ' || $1)::interval,
                     (now() + $2 * interval '1 microsecond') AT TIME ZONE 'UTC', ('1 ' || $1)::interval) p
