-- The kind, name and definition of everything that can refuse an UPDATE of the table, or hide its rows from this user.
WITH c AS (SELECT c.oid, c.relreplident FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
           WHERE n.nspname = {schema} AND c.relname = {table})
SELECT 'constraint', conname::text, pg_get_constraintdef(k.oid)
FROM c JOIN pg_catalog.pg_constraint k ON conrelid = c.oid AND contype = 'c'
UNION ALL
-- Bit 16 is UPDATE.
SELECT 'trigger', tgname::text, '' FROM c JOIN pg_catalog.pg_trigger ON tgrelid = c.oid AND NOT tgisinternal AND tgtype & 16 <> 0
UNION ALL
SELECT 'publication', pubname::text, '' FROM c, pg_catalog.pg_publication_tables JOIN pg_catalog.pg_publication USING (pubname)
WHERE schemaname = {schema} AND tablename = {table} AND pubupdate
  AND (relreplident = 'n'
       OR relreplident = 'd' AND NOT EXISTS (SELECT FROM pg_catalog.pg_constraint WHERE conrelid = c.oid AND contype = 'p'))
UNION ALL
SELECT 'row security', '', '' FROM c WHERE row_security_active(c.oid)
