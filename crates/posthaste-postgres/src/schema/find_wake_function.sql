-- The function of the wake trigger on the table $1. After a rename, neither has a name that is derived from the
-- table's.
SELECT format('%I.%I', n.nspname, p.proname) AS name, p.prosrc AS body, p.prosecdef OR p.proconfig IS NOT NULL AS is_customized
FROM pg_catalog.pg_trigger t
JOIN pg_catalog.pg_proc p ON p.oid = t.tgfoid JOIN pg_catalog.pg_namespace n ON n.oid = p.pronamespace
WHERE t.tgrelid = to_regclass($1) AND t.tgname ~ '_call$' AND p.prosrc ~ 'PERFORM pg_notify[(].* WHERE idle;'
