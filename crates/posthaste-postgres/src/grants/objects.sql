-- In schema $1, the sequence of table $2, and those of the functions $3 that PUBLIC may not execute. Only functions have
-- arguments. Looking them up by qualified name would need USAGE on the schema.
SELECT s.relname::text AS name, NULL AS arguments
FROM pg_catalog.pg_class t
JOIN pg_catalog.pg_namespace n ON n.oid = t.relnamespace
JOIN pg_catalog.pg_attribute a ON a.attrelid = t.oid AND a.attname = 'seq'
JOIN pg_catalog.pg_depend d ON d.refclassid = 'pg_catalog.pg_class'::regclass AND d.refobjid = t.oid
    AND d.refobjsubid = a.attnum AND d.classid = 'pg_catalog.pg_class'::regclass AND d.deptype IN ('a', 'i')
JOIN pg_catalog.pg_class s ON s.oid = d.objid AND s.relkind = 'S'
WHERE n.nspname = $1 AND t.relname = $2
UNION ALL
SELECT p.proname::text, oidvectortypes(p.proargtypes)
FROM pg_catalog.pg_proc p JOIN pg_catalog.pg_namespace n ON n.oid = p.pronamespace
WHERE n.nspname = $1 AND p.proname = ANY ($3) AND p.proargnames @> ARRAY['event_type', 'aggregate_id', 'headers']
  AND NOT has_function_privilege('public', p.oid, 'EXECUTE')
ORDER BY name, arguments
