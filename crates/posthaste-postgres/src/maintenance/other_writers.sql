-- Signs that other servers write to the outbox too.
-- On PostgreSQL 13, only a superuser can read pg_subscription.oid, so the id comes from the statistics view.
SELECT format('the multi-primary extension %I is installed', extname) AS sign
FROM pg_catalog.pg_extension WHERE extname IN ('bdr', 'pgactive', 'spock')
UNION ALL
SELECT DISTINCT format('the subscription %I writes to the outbox', s.subname)
FROM pg_catalog.pg_subscription_rel r
JOIN pg_catalog.pg_stat_subscription v ON v.subid = r.srsubid
JOIN pg_catalog.pg_subscription s ON s.subname = v.subname
JOIN pg_catalog.pg_database d ON d.oid = s.subdbid AND d.datname = current_database()
WHERE s.subenabled AND to_regclass({text:outbox}) IN (r.srrelid, pg_partition_root(r.srrelid))
