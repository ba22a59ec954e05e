-- Those of the tables $2 that the schema $1 lacks. It reads only the catalog, so it waits for no lock.
SELECT wanted FROM unnest($2) AS wanted
WHERE NOT EXISTS (SELECT FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
                  WHERE n.nspname = $1::name AND c.relname = wanted::name)
