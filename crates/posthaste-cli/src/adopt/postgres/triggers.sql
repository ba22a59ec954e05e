-- The triggers of a table, or all whose function is in a schema. Each has its name, whether it fires on the table and all
-- of its partitions, its owner, code, table and function, and whether it belongs to a parent table.
-- Printing a WHEN clause locks the table, so the code includes it only for a trigger that reads a receipt.
SELECT t.tgname,
       NOT EXISTS (SELECT FROM pg_catalog.pg_trigger copy
                   WHERE copy.tgfoid = t.tgfoid AND copy.tgname = t.tgname AND copy.tgenabled NOT IN ('O', 'A')
                     AND (copy.oid = t.oid OR c.oid IN (SELECT pg_partition_ancestors(copy.tgrelid)))),
       pg_get_userbyid(p.proowner),
       concat(p.prosrc, CASE WHEN strpos(p.prosrc, 'substr(OLD.key') > 0 THEN pg_get_triggerdef(t.oid) END),
       n.nspname, c.relname, home.nspname, p.proname, t.tgparentid <> 0
FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
JOIN pg_catalog.pg_trigger t ON t.tgrelid = c.oid JOIN pg_catalog.pg_proc p ON p.oid = t.tgfoid
JOIN pg_catalog.pg_namespace home ON home.oid = p.pronamespace
WHERE n.nspname = {schema} AND c.relname = {table}
{if_all}WHERE home.nspname = {schema} AND t.tgparentid = 0 AND p.prosrc ~ 'posthaste|OLD[.]key'
