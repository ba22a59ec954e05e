-- The schemas whose names match the regular expression $1 or are $3, with a null table, and their tables that match $2.
-- A schema that belongs to an extension is listed only with its tables. There is no join, because stale statistics
-- could make it scan pg_class once per schema.
SELECT schema::text, name::text FROM (
    SELECT n.nspname AS schema, NULL::name AS name FROM pg_catalog.pg_namespace n
    WHERE n.oid NOT IN (SELECT objid FROM pg_catalog.pg_depend
                        WHERE classid = 'pg_catalog.pg_namespace'::regclass AND deptype = 'e')
    UNION ALL
    SELECT (SELECT nspname FROM pg_catalog.pg_namespace n WHERE n.oid = c.relnamespace), c.relname
    FROM pg_catalog.pg_class c WHERE c.relkind IN ('r', 'p') AND NOT c.relispartition AND c.relname ~ $2
    OFFSET 0
) objects
WHERE (schema ~ $1 OR schema::text = $3) AND schema !~ '^pg_' AND schema <> 'information_schema'
