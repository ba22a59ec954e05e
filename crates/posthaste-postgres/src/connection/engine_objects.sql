-- The engines that have PostgreSQL's version string, by an object that only they have. Each lookup uses an index on names.
SELECT 'aurora dsql' FROM pg_catalog.pg_proc p JOIN pg_catalog.pg_namespace n ON n.oid = p.pronamespace
WHERE n.nspname = 'sys' AND p.proname = 'dsql_major_version'
UNION ALL
SELECT 'limitless' FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
WHERE n.nspname = 'rds_aurora' AND c.relname = 'limitless_subclusters'
UNION ALL
SELECT 'citus' FROM pg_catalog.pg_extension WHERE extname = 'citus'
