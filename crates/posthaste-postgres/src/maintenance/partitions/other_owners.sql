-- The partitions that do not belong to the outbox's owner, each with the statement that corrects that. It locks no table.
SELECT c.relname::text AS name, pg_has_role(c.relowner, 'USAGE') AS is_own,
       format('ALTER TABLE %s.%I OWNER TO %s', c.relnamespace::regnamespace, c.relname, o.relowner::regrole) AS statement
FROM pg_catalog.pg_class o
JOIN pg_catalog.pg_inherits i ON i.inhparent = o.oid
JOIN pg_catalog.pg_class c ON c.oid = i.inhrelid
WHERE o.oid = to_regclass({text:outbox}) AND o.relkind = 'p' AND c.relowner <> o.relowner
ORDER BY c.relname
