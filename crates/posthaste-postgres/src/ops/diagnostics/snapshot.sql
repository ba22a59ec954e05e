-- What holds back vacuum the most. A snapshot counts in this database and on a standby, and a transaction that has
-- written counts in any database, because it ages the snapshots of this one.
-- Any role sees transaction ids, but `age` (in microseconds) needs pg_read_all_stats.
-- Every snapshot is as old as the oldest transaction that has written, so that one comes first.
SELECT * FROM (
    SELECT format(CASE WHEN datid IS NULL THEN 'the standby at process %s (role %I)' ELSE 'process %s (role %I)' END,
                  pid, usename) AS owner,
           CASE WHEN datid IS NULL THEN 'end the long query on that standby, or turn its hot_standby_feedback off'
                ELSE format('let its transaction finish; if it is abandoned, run `SELECT pg_terminate_backend(%s)`', pid) END AS fix,
           greatest(age(backend_xid), CASE WHEN datid IS NULL OR datname = current_database() THEN age(backend_xmin) END)
               AS transactions,
           age(backend_xid) AS written, (extract(epoch FROM clock_timestamp() - xact_start) * 1000000)::bigint AS age,
           false AS is_unused
    FROM pg_catalog.pg_stat_activity
    WHERE pid <> pg_backend_pid() AND usename IS NOT NULL AND pid NOT IN (SELECT pid FROM pg_catalog.pg_stat_progress_vacuum)
    UNION ALL
    SELECT format('the replication slot %I', slot_name),
           format('let its standby catch up and end its long queries; if it is gone, run `SELECT pg_drop_replication_slot(%L)`',
                  slot_name),
           age(xmin), NULL, NULL, NOT active
    FROM pg_catalog.pg_replication_slots
    UNION ALL
    SELECT format('the two-phase commit %L', gid), format('commit it, or run `ROLLBACK PREPARED %L` in %I', gid, database),
           age(transaction), age(transaction), (extract(epoch FROM clock_timestamp() - prepared) * 1000000)::bigint, false
    FROM pg_catalog.pg_prepared_xacts
) holder
WHERE transactions > 0
ORDER BY transactions DESC, written DESC NULLS LAST, age DESC NULLS LAST LIMIT 1
