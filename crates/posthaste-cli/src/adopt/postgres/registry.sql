-- One row per adopted table. `posthaste doctor` reads it, so the roles that read the outbox may read it too. PUBLIC and
-- the roles of Supabase's Data API get nothing, whatever the default privileges.
DO $posthaste$
DECLARE
    withheld oid[] := 0::oid || ARRAY(SELECT oid FROM pg_catalog.pg_roles WHERE rolname IN ('anon', 'authenticated'));
    grantee regrole;
BEGIN
    IF to_regclass({registry_text}) IS NOT NULL THEN RETURN; END IF;
    CREATE TABLE {registry} (name text PRIMARY KEY, definition text NOT NULL);
    REVOKE ALL ON {registry} FROM PUBLIC;
    FOR grantee IN SELECT oid FROM pg_catalog.pg_roles WHERE oid = ANY (withheld) AND rolname <> current_user LOOP
        EXECUTE format('REVOKE ALL ON %s FROM %s', {registry_text}, grantee);
    END LOOP;
    FOR grantee IN SELECT a.grantee FROM pg_catalog.pg_class c, aclexplode(coalesce(c.relacl, acldefault('r', c.relowner))) a
                   WHERE c.oid = {outbox_text}::regclass AND a.privilege_type = 'SELECT' AND a.grantee <> ALL (withheld) LOOP
        EXECUTE format('GRANT SELECT ON %s TO %s', {registry_text}, grantee);
    END LOOP;
END
$posthaste$;
