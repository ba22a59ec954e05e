-- Each column's name, its type's name, whether it alone is the primary key, the cast to its type, and its constraints.
SELECT a.attname, coalesce(base.typname, t.typname),
       EXISTS (SELECT FROM pg_catalog.pg_constraint WHERE conrelid = c.oid AND contype = 'p' AND conkey = ARRAY[a.attnum]),
       t.typnamespace::regnamespace || '.' || quote_ident(t.typname),
       concat((SELECT 'enum(' || string_agg(quote_literal(enumlabel), ',') FROM pg_catalog.pg_enum WHERE enumtypid = t.oid),
              (SELECT string_agg(pg_get_constraintdef(oid), ' ') FROM pg_catalog.pg_constraint
               WHERE conrelid = c.oid AND contype = 'c' AND conkey = ARRAY[a.attnum]))
FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
JOIN pg_catalog.pg_attribute a ON a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped
JOIN pg_catalog.pg_type t ON t.oid = a.atttypid
LEFT JOIN pg_catalog.pg_type base ON base.oid = t.typbasetype
WHERE n.nspname = {schema} AND c.relname = {table}
ORDER BY a.attnum
