-- Whether this role has the privilege $3 on the schema $1 (if $5), or else on its table $2 or that table's columns $4.
-- It reads the catalog, because resolving a name fails without USAGE on the schema. A CREATE that everyone has does not
-- distinguish a role, unless that owns the table.
SELECT CASE
    WHEN $5 THEN has_schema_privilege(n.oid, $3)
        AND ($3 <> 'CREATE' OR NOT has_schema_privilege('public', n.oid, $3) OR pg_has_role(c.relowner, 'USAGE'))
    WHEN cardinality($4) = 0 THEN has_table_privilege(c.oid, $3)
    ELSE (SELECT bool_and(has_column_privilege(c.oid, name, $3)) FROM unnest($4) name) END
FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
WHERE n.nspname = $1::name AND c.relname = $2::name
