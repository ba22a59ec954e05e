-- Lets the roles that may execute an overload for a text key execute its counterpart for other keys.
DO $enqueue$
DECLARE
    installed_as CONSTANT name[] := parse_ident({text:outbox_enqueue});
    counterpart regprocedure;
    grantees oid[];
    grantee oid;
BEGIN
    FOR counterpart, grantees IN
        SELECT p.oid, ARRAY(SELECT a.grantee FROM aclexplode(coalesce(original.proacl, acldefault('f', original.proowner))) a)
        FROM pg_catalog.pg_proc p JOIN pg_catalog.pg_namespace n ON n.oid = p.pronamespace
        JOIN pg_catalog.pg_proc original USING (proname, pronamespace, proargnames)
        WHERE n.nspname = installed_as[1] AND p.proname = installed_as[2] AND original.proargtypes[1] = p.proargtypes[1]
          AND p.proargtypes[6] = 'anyelement'::regtype AND original.proargtypes[6] = 'text'::regtype
          AND p.proacl IS DISTINCT FROM original.proacl
    LOOP
        EXECUTE format('REVOKE ALL ON FUNCTION %s FROM PUBLIC', counterpart);
        FOREACH grantee IN ARRAY grantees LOOP
            EXECUTE format('GRANT EXECUTE ON FUNCTION %s TO %s', counterpart,
                           CASE grantee WHEN 0 THEN 'PUBLIC' ELSE quote_ident(pg_get_userbyid(grantee)) END);
        END LOOP;
    END LOOP;
END
$enqueue$;
