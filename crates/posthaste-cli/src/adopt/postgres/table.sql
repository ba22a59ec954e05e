-- Whether the relation can be adopted, and whether a foreign key refers to it.
SELECT c.relkind IN ('r', 'p'), EXISTS (SELECT FROM pg_catalog.pg_constraint WHERE confrelid = c.oid)
FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
WHERE n.nspname = {schema} AND c.relname = {table}
