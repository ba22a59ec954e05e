-- The table or valid index $2 in the schema $1, and which of the privileges $3 this role lacks on it. It reads the
-- catalog, because resolving a name fails without USAGE on the schema.
SELECT has_schema_privilege(n.oid, 'USAGE') AS has_usage,
       (SELECT string_agg(p, ', ') FROM unnest($3) p WHERE NOT has_table_privilege(c.oid, p)) AS missing
FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
WHERE n.nspname = $1::name AND c.relname = $2::name
  AND NOT EXISTS (SELECT FROM pg_catalog.pg_index WHERE indexrelid = c.oid AND NOT indisvalid)
