-- The tables of schema $1 that match the pattern $2. Its fixed prefix selects a range of the index on the names.
SELECT relname::text FROM pg_catalog.pg_class
WHERE relname LIKE $2 ESCAPE '!' AND relkind IN ('r', 'p')
  AND relnamespace = (SELECT oid FROM pg_catalog.pg_namespace WHERE nspname = $1)
