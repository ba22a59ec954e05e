-- The oldest open transactions of this database, with their ages in microseconds. The age is NULL for sessions of other
-- roles unless this one has pg_read_all_stats. Query texts are not selected: they may contain secrets.
SELECT format('process %s (role %I)', pid, usename) AS owner, format('SELECT pg_terminate_backend(%s)', pid) AS statement,
       (extract(epoch FROM clock_timestamp() - xact_start) * 1000000)::bigint AS age
FROM pg_catalog.pg_stat_activity
WHERE datname = current_database() AND pid <> pg_backend_pid() AND usename IS NOT NULL
  AND (xact_start IS NOT NULL OR query = '<insufficient privilege>' AND num_nonnulls(backend_xid, backend_xmin) > 0)
UNION ALL
SELECT format('the two-phase commit %L', gid), format('ROLLBACK PREPARED %L', gid),
       (extract(epoch FROM clock_timestamp() - prepared) * 1000000)::bigint
FROM pg_catalog.pg_prepared_xacts WHERE database = current_database()
ORDER BY age DESC NULLS LAST
