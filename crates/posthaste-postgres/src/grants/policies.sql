-- Each policy of table $1, except those for INSERT, as the two halves of the statement that creates it on table $2.
SELECT quote_ident(polname) AS name,
       format('CREATE POLICY %I ON %s AS %s FOR %s TO %s', polname, $2,
              CASE WHEN polpermissive THEN 'PERMISSIVE' ELSE 'RESTRICTIVE' END,
              CASE polcmd WHEN 'r' THEN 'SELECT' WHEN 'w' THEN 'UPDATE' WHEN 'd' THEN 'DELETE' ELSE 'ALL' END,
              (SELECT string_agg(CASE id WHEN 0 THEN 'PUBLIC' ELSE id::regrole::text END, ', ') FROM unnest(polroles) id)
       ) AS head,
       concat_ws(' ', 'USING (' || pg_get_expr(polqual, polrelid) || ')',
                 'WITH CHECK (' || pg_get_expr(polwithcheck, polrelid) || ')') AS conditions
FROM pg_catalog.pg_policy
WHERE polrelid = to_regclass($1) AND polcmd <> 'a'
ORDER BY polname
