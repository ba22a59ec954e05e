-- Whoever may execute the function can attach it to a table of their own. Default privileges may have granted that.
DO $posthaste$
DECLARE
    grantee text;
BEGIN
    REVOKE ALL ON FUNCTION {function}() FROM PUBLIC;
    FOR grantee IN SELECT a.grantee::regrole FROM pg_catalog.pg_proc p, aclexplode(p.proacl) a
                   WHERE p.oid = {function_text}::regproc AND a.grantee <> p.proowner LOOP
        EXECUTE format('REVOKE ALL ON FUNCTION %s() FROM %s', {function_text}, grantee);
    END LOOP;
END
$posthaste$;
