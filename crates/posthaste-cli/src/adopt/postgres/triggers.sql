-- Each trigger's name, whether it fires on the table and all of its partitions, and its function's owner and code.
SELECT t.tgname,
       NOT EXISTS (SELECT FROM pg_catalog.pg_trigger copy
                   WHERE copy.tgfoid = t.tgfoid AND copy.tgname = t.tgname AND copy.tgenabled NOT IN ('O', 'A')),
       pg_get_userbyid(p.proowner), p.prosrc
FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
JOIN pg_catalog.pg_trigger t ON t.tgrelid = c.oid JOIN pg_catalog.pg_proc p ON p.oid = t.tgfoid
WHERE n.nspname = {schema} AND c.relname = {table}
