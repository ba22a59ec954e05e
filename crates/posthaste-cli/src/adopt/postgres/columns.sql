-- Each column's name, its type's name, whether it alone is the primary key, the cast to its type, its constraints, whether
-- it may be NULL, counts up or is generated, its maximum length and its default. A domain counts as its base type. A trigger
-- sees NULL in a virtual column.
SELECT a.attname,
       CASE WHEN a.attgenerated = 'v' THEN 'virtual generated' WHEN base.typtype = 'e' THEN 'enum'
            WHEN base.typcategory = 'A' OR base.typtype = 'c' THEN format_type(base.oid, NULL) || CASE base.typtype WHEN 'c' THEN ' (composite)' ELSE '' END
            ELSE base.typname::text END,
       EXISTS (SELECT FROM pg_catalog.pg_constraint WHERE conrelid = c.oid AND contype = 'p' AND conkey = ARRAY[a.attnum]),
       t.typnamespace::regnamespace || '.' || quote_ident(t.typname),
       concat((SELECT 'enum(' || string_agg(quote_literal(enumlabel), ',') FROM pg_catalog.pg_enum WHERE enumtypid = base.oid),
              (SELECT string_agg(pg_get_constraintdef(oid), ' ') FROM pg_catalog.pg_constraint
               WHERE contype = 'c' AND (conrelid = c.oid AND conkey = ARRAY[a.attnum] OR contypid = t.oid))),
       NOT a.attnotnull AND NOT t.typnotnull,
       a.attidentity <> '' OR EXISTS (SELECT FROM pg_catalog.pg_attrdef WHERE adrelid = c.oid AND adnum = a.attnum
                                      AND starts_with(pg_get_expr(adbin, adrelid), 'nextval(')),
       a.attgenerated <> '',
       CASE WHEN base.typname IN ('varchar', 'bpchar') AND chain.modifier > 4 THEN chain.modifier - 4 END,
       coalesce((SELECT pg_get_expr(adbin, adrelid) FROM pg_catalog.pg_attrdef WHERE adrelid = c.oid AND adnum = a.attnum),
                pg_get_expr(t.typdefaultbin, 0))
FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
JOIN pg_catalog.pg_attribute a ON a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped
JOIN pg_catalog.pg_type t ON t.oid = a.atttypid
CROSS JOIN LATERAL (WITH RECURSIVE link (type, modifier) AS (
    SELECT a.atttypid, a.atttypmod
    UNION ALL SELECT typbasetype, typtypmod FROM link JOIN pg_catalog.pg_type ON oid = link.type AND typtype = 'd'
) SELECT * FROM link) AS chain
JOIN pg_catalog.pg_type base ON base.oid = chain.type AND base.typtype <> 'd'
WHERE n.nspname = {schema} AND c.relname = {table}
ORDER BY a.attnum
