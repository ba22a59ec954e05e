-- The effect, kind, name and definition of each rule of the table or a partition that concerns an UPDATE or a DELETE.
WITH RECURSIVE root AS (
    SELECT c.oid, c.relnamespace, c.relowner FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
    WHERE n.nspname = {schema} AND c.relname = {table}
), tree AS (
    SELECT oid FROM root UNION SELECT inhrelid FROM tree JOIN pg_catalog.pg_inherits ON inhparent = tree.oid
), constraints AS (
    SELECT * FROM pg_catalog.pg_constraint WHERE conrelid = (SELECT oid FROM root) OR conislocal AND conrelid IN (TABLE tree)
), triggers AS (
    SELECT tgname, tgtype, pronamespace, prosrc FROM pg_catalog.pg_trigger JOIN pg_catalog.pg_proc p ON p.oid = tgfoid
    WHERE tgrelid IN (TABLE tree) AND NOT tgisinternal AND strpos(prosrc, 'posthaste:adopted:') = 0
), parts (class, id) AS (
    -- An UPDATE evaluates all CHECK constraints, and may evaluate indexes, generated columns, policies and partition keys.
    SELECT 'pg_constraint'::regclass, oid FROM constraints
    UNION SELECT 'pg_class'::regclass, indexrelid FROM pg_catalog.pg_index WHERE indrelid IN (TABLE tree)
    UNION SELECT 'pg_class'::regclass, oid FROM tree
    UNION SELECT 'pg_policy'::regclass, oid FROM pg_catalog.pg_policy WHERE polrelid IN (TABLE tree) AND row_security_active(polrelid)
    UNION SELECT 'pg_attrdef'::regclass, d.oid FROM pg_catalog.pg_attrdef d
          JOIN pg_catalog.pg_attribute ON attrelid = adrelid AND attnum = adnum AND attgenerated <> '' WHERE adrelid IN (TABLE tree)
), used (class, id) AS (
    TABLE parts
    UNION SELECT next.* FROM used, LATERAL (
        SELECT refclassid::regclass, refobjid FROM pg_catalog.pg_depend WHERE classid = used.class AND objid = used.id
          AND refclassid IN ('pg_proc'::regclass, 'pg_operator'::regclass, 'pg_type'::regclass)
        UNION ALL SELECT 'pg_constraint'::regclass, oid FROM pg_catalog.pg_constraint
        WHERE used.class = 'pg_type'::regclass AND contypid = used.id) AS next
), functions AS (
    -- Those that look up names in their caller's search_path.
    SELECT proname, pronamespace FROM used JOIN pg_catalog.pg_proc p ON class = 'pg_proc'::regclass AND p.oid = id
    JOIN pg_catalog.pg_language l ON l.oid = prolang AND lanname NOT IN ('c', 'internal')
    WHERE NOT EXISTS (SELECT FROM unnest(proconfig) AS setting WHERE starts_with(setting, 'search_path='))
), publications AS (
    -- Those that publish a table without a replica identity, by its name, an ancestor or a schema. The view
    -- pg_publication_tables fails if any publication is dropped meanwhile.
    SELECT DISTINCT pubname, pubupdate, pubdelete
    FROM tree JOIN pg_catalog.pg_class c ON c.oid = tree.oid AND c.relkind = 'r' AND c.relpersistence = 'p'
    JOIN pg_catalog.pg_class ancestor ON ancestor.oid = ANY (c.oid || ARRAY(SELECT pg_partition_ancestors(c.oid)::oid))
    JOIN pg_catalog.pg_publication p ON puballtables OR EXISTS (
        SELECT FROM pg_catalog.pg_depend member JOIN pg_catalog.pg_depend target USING (classid, objid)
        WHERE member.refclassid = 'pg_publication'::regclass AND member.refobjid = p.oid
          AND (target.refclassid, target.refobjid) IN (('pg_class'::regclass, ancestor.oid),
                                                       ('pg_namespace'::regclass, ancestor.relnamespace)))
    WHERE c.relreplident <> 'f' AND NOT EXISTS (SELECT FROM pg_catalog.pg_index WHERE indrelid = c.oid
                                                AND (indisreplident OR indisprimary AND indimmediate AND c.relreplident = 'd'))
), schemas (id, rank) AS (
    SELECT relnamespace, 0::bigint FROM root
    UNION SELECT pronamespace, 1 FROM functions UNION SELECT pronamespace, 1 FROM triggers
    UNION SELECT n.oid, 1 + rank FROM unnest(current_schemas(false)) WITH ORDINALITY AS path (name, rank)
          JOIN pg_catalog.pg_namespace n ON n.nspname = name
)
SELECT 'checks', 'constraint', conname::text, pg_get_constraintdef(oid) FROM constraints WHERE contype = 'c'
UNION
SELECT 'restricts', 'constraint', conname, attname FROM constraints
JOIN pg_catalog.pg_attribute ON attrelid = conrelid AND attnum = ANY (conkey) WHERE contype IN ('f', 'x')
UNION
SELECT 'restricts', 'index', indexrelid::regclass::text, attname FROM root JOIN pg_catalog.pg_index ON indrelid = root.oid
JOIN pg_catalog.pg_attribute ON attrelid = indrelid AND attnum = ANY (indkey) WHERE indisunique AND NOT indisprimary
UNION
SELECT 'restricts', 'domain', typname, attname FROM root JOIN pg_catalog.pg_attribute ON attrelid = root.oid
JOIN pg_catalog.pg_type t ON t.oid = atttypid AND typtype = 'd'
WHERE EXISTS (SELECT FROM pg_catalog.pg_constraint WHERE contypid IN (t.oid, t.typbasetype))
UNION
SELECT 'refuses update', 'function', proname, '' FROM functions
UNION
-- Bit 16 is UPDATE, and 8 is DELETE. Without 2, a trigger runs after the change, and can move the row before it is marked.
SELECT 'refuses update', 'trigger', tgname, '' FROM triggers WHERE tgtype & 16 <> 0
UNION
SELECT 'skips update', 'trigger', tgname, '' FROM triggers WHERE tgtype & 6 = 4 AND prosrc ~* '[[:<:]]update[[:>:]]'
UNION
SELECT 'skips delete', 'trigger', tgname, '' FROM triggers WHERE tgtype & 8 <> 0
UNION
SELECT CASE ev_type WHEN '2' THEN 'refuses update' ELSE 'skips delete' END, 'rule', rulename, ''
FROM root JOIN pg_catalog.pg_rewrite ON ev_class = root.oid AND ev_type IN ('2', '4')
UNION
SELECT 'refuses update', 'publication', pubname, '' FROM publications WHERE pubupdate
UNION
SELECT 'publishes delete', 'publication', pubname, '' FROM publications WHERE pubdelete
UNION
SELECT 'hides', '', '', '' FROM root WHERE row_security_active(oid)
UNION
-- The columns of a partition key, also those within an expression, depend internally on their table.
SELECT 'partitions', 'column', attname, '' FROM pg_catalog.pg_partitioned_table
JOIN pg_catalog.pg_depend ON classid = 'pg_class'::regclass AND objid = partrelid AND refobjid = partrelid AND deptype = 'i'
JOIN pg_catalog.pg_attribute ON attrelid = partrelid AND attnum = objsubid WHERE partrelid IN (TABLE tree)
UNION
-- The triggers have their owner's privileges, so they do not search a schema in which other roles may create objects.
SELECT 'searches', 'schemas', '', string_agg(quote_ident(nspname), ', ' ORDER BY rank, nspname)
FROM root, (SELECT id, min(rank) AS rank FROM schemas GROUP BY id) AS s JOIN pg_catalog.pg_namespace n ON n.oid = s.id
WHERE nspname <> 'pg_catalog' AND NOT EXISTS (
    SELECT FROM pg_catalog.pg_roles r
    WHERE has_schema_privilege(r.oid, n.oid, 'CREATE') AND NOT pg_has_role(r.oid, root.relowner, 'MEMBER')
      AND NOT pg_has_role(r.oid, current_user, 'MEMBER') AND r.rolname <> 'pg_database_owner')
ORDER BY 1, 2, 3
