-- If table $1 is under row-level security, the statements that put table $2 under it. Privileges alone limit INSERT, because
-- the outbox's policies for that are about producers. The owner of $1 stays exempt even if it does not own $2.
SELECT concat_ws('; ',
    format('ALTER TABLE %s ENABLE ROW LEVEL SECURITY', $2),
    format('CREATE POLICY posthaste_branch_insert ON %s FOR INSERT WITH CHECK (true)', $2),
    CASE
        WHEN source.relforcerowsecurity THEN format('ALTER TABLE %s FORCE ROW LEVEL SECURITY', $2)
        WHEN source.relowner <> target.relowner
        THEN format('CREATE POLICY posthaste_branch_owner ON %s TO %s USING (true)', $2, source.relowner::regrole)
    END) AS statements
FROM pg_catalog.pg_class source, pg_catalog.pg_class target
WHERE source.oid = to_regclass($1) AND target.oid = to_regclass($2) AND source.relrowsecurity
