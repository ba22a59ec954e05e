-- Vacuum settings and statistics of the outbox and its partitions. A busy outbox always has dead row versions, so
-- they are overdue only if no vacuum ran recently.
SELECT format('%I.%I', s.schemaname, s.relname) AS name, s.n_dead_tup AS dead,
       current_setting('autovacuum')::boolean AS server_enabled,
       coalesce((SELECT option_value FROM pg_options_to_table(c.reloptions)
                 WHERE option_name = 'autovacuum_enabled')::boolean, true) AS table_enabled,
       s.n_dead_tup > greatest(10000, s.n_live_tup / 5)
           AND coalesce(greatest(s.last_vacuum, s.last_autovacuum) < now() - interval '10 minutes', true) AS is_overdue
FROM pg_catalog.pg_class c CROSS JOIN LATERAL (SELECT * FROM pg_catalog.pg_stat_all_tables WHERE relid = c.oid OFFSET 0) s
WHERE c.oid = ANY (ARRAY(SELECT inhrelid FROM pg_catalog.pg_inherits WHERE inhparent = {text:outbox}::regclass)
                   || {text:outbox}::regclass::oid)
ORDER BY dead DESC
