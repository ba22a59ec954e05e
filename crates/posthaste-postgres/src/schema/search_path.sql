-- Finds the schema of an unqualified outbox. $1 is the name of its migration history, which distinguishes it from other
-- tables with the same name.
WITH path AS (
    SELECT name, ord FROM unnest(current_schemas(false)) WITH ORDINALITY AS s(name, ord)
    WHERE name !~ '^pg_' AND name <> 'information_schema'
), outboxes AS (
    SELECT n.nspname AS name FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
    WHERE c.relname = $1::name
)
SELECT (SELECT name::text FROM path WHERE name IN (SELECT name FROM outboxes) ORDER BY ord LIMIT 1) AS found_in,
       (SELECT name::text FROM path ORDER BY ord LIMIT 1) AS first_schema,
       EXISTS (SELECT FROM outboxes WHERE name = 'public') AS is_in_public, current_setting('search_path') AS search_path
