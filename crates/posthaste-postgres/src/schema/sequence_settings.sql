-- The settings of the sequence that orders the messages of table $2 in schema $1. Any role may read them. Looking the table
-- up by its name would need USAGE on the schema.
SELECT format('%I.%I', sn.nspname, s.relname) AS name, q.seqcache > 1 OR q.seqincrement < 0 AS is_unordered,
    has_sequence_privilege(s.oid, 'SELECT') AS is_readable
FROM pg_catalog.pg_class t
JOIN pg_catalog.pg_namespace n ON n.oid = t.relnamespace
JOIN pg_catalog.pg_attribute a ON a.attrelid = t.oid AND a.attname = 'seq'
JOIN pg_catalog.pg_depend d ON d.refclassid = 'pg_catalog.pg_class'::regclass AND d.refobjid = t.oid
    AND d.refobjsubid = a.attnum AND d.classid = 'pg_catalog.pg_class'::regclass AND d.deptype IN ('a', 'i')
JOIN pg_catalog.pg_sequence q ON q.seqrelid = d.objid
JOIN pg_catalog.pg_class s ON s.oid = q.seqrelid
JOIN pg_catalog.pg_namespace sn ON sn.oid = s.relnamespace
WHERE n.nspname = $1 AND t.relname = $2
