-- Gives these functions an id that tells them from those of other outboxes, also of one that had the same name.
-- It also records the OID of their table.
DO $enqueue$
DECLARE
    blank CONSTANT text := 'posthaste installation 00000000-0000-0000-0000-000000000000';
    installation CONSTANT text := 'posthaste installation ' || gen_random_uuid();
    installed_as CONSTANT name[] := parse_ident({text:outbox_enqueue});
    table_marker CONSTANT text := 'posthaste table ' || coalesce(to_regclass({text:outbox})::oid, 0);
    definition text;
BEGIN
    FOR definition IN
        SELECT pg_get_functiondef(p.oid) FROM pg_catalog.pg_proc p JOIN pg_catalog.pg_namespace n ON n.oid = p.pronamespace
        WHERE n.nspname = installed_as[1] AND p.proname = installed_as[2] AND strpos(p.prosrc, blank) > 0
    LOOP
        EXECUTE replace(replace(definition, blank, installation), quote_literal('posthaste table 0'), quote_literal(table_marker));
    END LOOP;
END
$enqueue$;
