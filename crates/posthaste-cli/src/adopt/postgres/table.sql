-- What the relation is, unless it is of a supported kind, and whether a foreign key refers to it. Event type 3 is INSERT.
SELECT CASE
           WHEN c.relkind = 'v' THEN 'a view'
           WHEN c.relkind = 'm' THEN 'a materialized view'
           WHEN c.relkind = 'f' THEN 'a foreign table'
           WHEN c.relkind NOT IN ('r', 'p') THEN 'not a table'
           WHEN EXISTS (SELECT FROM pg_catalog.pg_rewrite WHERE ev_class = c.oid AND ev_type = '3' AND is_instead)
               THEN 'a table with a rule that redirects INSERTs'
           WHEN c.relkind = 'r' AND EXISTS (SELECT FROM pg_catalog.pg_inherits WHERE inhparent = c.oid)
               THEN 'a table that other tables inherit from'
           WHEN EXISTS (SELECT FROM pg_catalog.pg_foreign_table WHERE c.oid IN (SELECT pg_partition_ancestors(ftrelid)))
               THEN 'a table with a foreign partition'
       END,
       EXISTS (SELECT FROM pg_catalog.pg_constraint WHERE confrelid = c.oid)
FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
WHERE n.nspname = {schema} AND c.relname = {table}
