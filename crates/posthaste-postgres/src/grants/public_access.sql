-- What PUBLIC and the roles of Supabase's Data API may do beyond enqueueing, as the halves of REVOKE statements. It
-- reads the catalog, because resolving a name fails without USAGE on the schema.
--
-- $1 is the schema. $2 to $6 are the outbox, its tables of keys, wake flags, adoptions and migrations. $7 lists all tables.
WITH tables AS (
    SELECT c.oid, c.relname FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
    WHERE n.nspname = $1::name AND c.relname = ANY ($7::name[])
), relations AS (
    SELECT oid, relname FROM tables
    UNION ALL
    SELECT i.inhrelid, '' FROM tables t JOIN pg_catalog.pg_inherits i ON i.inhparent = t.oid
    UNION ALL
    SELECT s.oid, '' FROM tables t
    JOIN pg_catalog.pg_depend d ON d.refclassid = 'pg_catalog.pg_class'::regclass AND d.refobjid = t.oid
        AND d.classid = 'pg_catalog.pg_class'::regclass
    JOIN pg_catalog.pg_class s ON s.oid = d.objid AND s.relkind = 'S'
), excess AS (
    SELECT format('%I.%I', n.nspname, c.relname) AS relation, array_agg(DISTINCT grantees.name ORDER BY grantees.name) AS grantees
    FROM relations r
    JOIN pg_catalog.pg_class c ON c.oid = r.oid
    JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace,
    LATERAL (
        SELECT c.relacl, ''::name
        UNION ALL
        SELECT attacl, attname FROM pg_catalog.pg_attribute WHERE attrelid = c.oid AND NOT attisdropped
    ) AS lists(acl, column_name),
    aclexplode(lists.acl) p,
    LATERAL (SELECT CASE p.grantee WHEN 0 THEN 'PUBLIC' ELSE p.grantee::regrole::text END) AS grantees(name)
    WHERE grantees.name = ANY ($8) AND p.grantee <> c.relowner
      -- A producer's grants.
      AND NOT (p.privilege_type = 'INSERT' AND r.relname IN ($2::name, $3::name))
      AND NOT (p.privilege_type = 'SELECT' AND r.relname = $2::name AND lists.column_name IN ('id', 'seq'))
      AND NOT (p.privilege_type = 'SELECT' AND r.relname = $4::name)
      -- Versions up to 0.1.8 granted this. The table holds only names.
      AND NOT (p.privilege_type = 'SELECT' AND r.relname = $5::name AND p.grantee = 0)
    GROUP BY relation
)
SELECT string_agg(relation, ', ' ORDER BY relation) AS relations, grantees
FROM excess
-- Without a history of migrations, the tables are not ours.
WHERE EXISTS (SELECT FROM tables WHERE relname = $6::name)
GROUP BY grantees
ORDER BY grantees
