-- For each table ($1) under row-level security and each command ($2), an expression that is true if the policies pass
-- every row to this role. A condition that refers to a column counts as false; others are left for the client to
-- evaluate.
SELECT t.name, c.command, quote_ident(current_user) AS role,
       format('(%s) AND %s', coalesce(string_agg(p.condition, ' OR ') FILTER (WHERE p.polpermissive), 'false'),
              coalesce(string_agg(p.condition, ' AND ') FILTER (WHERE NOT p.polpermissive), 'true')) AS passes_all
FROM unnest($1) AS t(name) CROSS JOIN unnest($2) AS c(command)
LEFT JOIN LATERAL (
    SELECT polpermissive, CASE WHEN polqual::text LIKE '%VAR :varno%' THEN 'false'
                          ELSE '(' || pg_get_expr(polqual, polrelid) || ')' END AS condition
    FROM pg_catalog.pg_policy
    WHERE polrelid = to_regclass(t.name) AND polcmd::text IN ('*', CASE c.command WHEN 'SELECT' THEN 'r' ELSE 'w' END)
      AND EXISTS (SELECT FROM unnest(polroles) AS r(id) WHERE CASE WHEN r.id = 0 THEN true ELSE pg_has_role(r.id, 'USAGE') END)
) p ON true
WHERE row_security_active(to_regclass(t.name)::oid)
GROUP BY t.name, c.command ORDER BY t.name, c.command
