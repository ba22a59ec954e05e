-- The statements that give the tables $2 and the functions $3 to the owner of table $1. There is no row if this role is that
-- owner. A role that does not inherit the owner's privileges would lock itself out.
SELECT t.relowner::regrole::text AS owner, pg_has_role(t.relowner, 'USAGE') AS is_member,
       string_agg(format('ALTER %s OWNER TO %s', objects.name, t.relowner::regrole), '; ') AS statements
FROM pg_catalog.pg_class t, LATERAL (
    SELECT 'TABLE ' || unnest($2)
    UNION ALL
    SELECT 'FUNCTION ' || p.oid::regprocedure FROM pg_catalog.pg_proc p
    WHERE p.pronamespace = t.relnamespace AND p.proname = ANY ($3) AND pg_get_userbyid(p.proowner) = current_user
      AND p.proargnames @> ARRAY['event_type', 'aggregate_id', 'headers']
) AS objects(name)
WHERE t.oid = to_regclass($1) AND pg_get_userbyid(t.relowner) <> current_user
GROUP BY t.relowner
