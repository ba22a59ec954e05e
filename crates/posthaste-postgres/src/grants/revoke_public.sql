-- Default privileges can open a new table to every role, or to the roles of Supabase's Data API.
DO $revoke$
DECLARE
    command text;
BEGIN
    FOR command IN
        SELECT DISTINCT 'REVOKE ALL ON ' || c.oid::regclass::text || ' FROM '
            || CASE p.grantee WHEN 0 THEN 'PUBLIC' ELSE p.grantee::regrole::text END
        FROM pg_catalog.pg_class c, aclexplode(c.relacl) p
        WHERE p.grantee <> c.relowner AND (p.grantee = 0 OR pg_get_userbyid(p.grantee) IN ('anon', 'authenticated'))
            AND c.oid = ANY (ARRAY[
                {relations}
            ]::regclass[])
    LOOP
        EXECUTE command;
    END LOOP;
END
$revoke$;
