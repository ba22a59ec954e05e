-- The stretch of time ($1 day or month, in UTC) that begins at a time: its name, and the ids of version 7 at which it begins
-- and ends: the milliseconds in the first 48 bits, and nothing behind them.
to_char({row}, CASE $1 WHEN 'day' THEN 'YYYYMMDD' ELSE 'YYYYMM' END) AS name,
       encode(substring(int8send((extract(epoch FROM {row} AT TIME ZONE 'UTC') * 1000)::bigint) FROM 3) || decode(repeat('00', 10), 'hex'), 'hex')::uuid AS lower,
       encode(substring(int8send((extract(epoch FROM ({row} + ('1 ' || $1)::interval) AT TIME ZONE 'UTC') * 1000)::bigint) FROM 3) || decode(repeat('00', 10), 'hex'), 'hex')::uuid AS upper
