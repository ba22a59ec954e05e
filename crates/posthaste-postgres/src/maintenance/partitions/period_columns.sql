-- The name and bounds of the period ($1: day or month, in UTC) that starts at the argument. A bound is the lowest
-- version 7 id of its time: the milliseconds in the first 48 bits, followed by zeros.
to_char({row}, CASE $1 WHEN 'day' THEN 'YYYYMMDD' ELSE 'YYYYMM' END) AS name,
       encode(substring(int8send((extract(epoch FROM {row} AT TIME ZONE 'UTC') * 1000)::bigint) FROM 3) || decode(repeat('00', 10), 'hex'), 'hex')::uuid AS lower,
       encode(substring(int8send((extract(epoch FROM ({row} + ('1 ' || $1)::interval) AT TIME ZONE 'UTC') * 1000)::bigint) FROM 3) || decode(repeat('00', 10), 'hex'), 'hex')::uuid AS upper
