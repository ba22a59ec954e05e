-- The privileges on relation $1, and on those of its columns that relation $2 has too. The owner of $2 needs none.
SELECT CASE p.grantee WHEN 0 THEN 'PUBLIC' ELSE p.grantee::regrole::text END AS grantee,
       p.privilege_type, p.is_grantable, lists.column_name
FROM (
    SELECT coalesce(relacl, acldefault(CASE relkind WHEN 'S' THEN 's' ELSE 'r' END::"char", relowner)), NULL
    FROM pg_catalog.pg_class WHERE oid = to_regclass($1)
    UNION ALL
    SELECT attacl, attname::text FROM pg_catalog.pg_attribute
    WHERE attrelid = to_regclass($1) AND NOT attisdropped
      AND attname IN (SELECT attname FROM pg_catalog.pg_attribute WHERE attrelid = to_regclass($2))
) AS lists(acl, column_name), aclexplode(lists.acl) p
WHERE p.grantee <> (SELECT relowner FROM pg_catalog.pg_class WHERE oid = to_regclass($2))
