-- Signs that other servers write to the outbox too.
SELECT format('the multi-primary extension %I is installed', extname) AS sign
FROM pg_catalog.pg_extension WHERE extname IN ('bdr', 'pgactive', 'spock')
UNION ALL
SELECT DISTINCT format('the subscription %I writes to the outbox', s.subname)
FROM pg_catalog.pg_subscription_rel r JOIN pg_catalog.pg_subscription s ON s.oid = r.srsubid
WHERE s.subenabled AND to_regclass({text:outbox}) IN (r.srrelid, pg_partition_root(r.srrelid))
