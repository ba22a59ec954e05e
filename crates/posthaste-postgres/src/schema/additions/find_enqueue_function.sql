-- One row for each routine named $2 in the schema $1. The parameters identify the overloads that posthaste installed,
-- even if a migration tool removed their comments. Other routines have no key_type. $3 is the outbox.
SELECT CASE WHEN p.proargtypes[3] = 'anycompatible'::regtype AND p.proargnames[7:] = ARRAY['idempotency_key', 'delay']
            THEN p.proargtypes[6] END AS key_type,
       p.prosrc AS body, p.prosecdef OR p.proconfig IS NOT NULL AS is_customized,
       strpos(p.prosrc, quote_literal('posthaste table ' || coalesce(t.oid, 0))) > 0 AS knows_table
FROM pg_catalog.pg_proc p JOIN pg_catalog.pg_namespace n ON n.oid = p.pronamespace
LEFT JOIN pg_catalog.pg_class t ON t.relnamespace = n.oid AND t.relname = $3
WHERE n.nspname = $1 AND p.proname = $2
