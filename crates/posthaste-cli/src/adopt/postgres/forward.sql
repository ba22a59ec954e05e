-- The trigger runs after the INSERT, so it does not see rows that ON CONFLICT skips, and RETURNING is unchanged. It marks
-- the row by its address: an index or table scan would add predicate locks to a SERIALIZABLE producer. Only if a rule
-- of the table may refuse the mark does that run in a subtransaction, because many of those slow down other sessions.
CREATE OR REPLACE FUNCTION {forward}() RETURNS trigger LANGUAGE plpgsql
SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $posthaste$
BEGIN
    PERFORM {enqueue}({state}, {arguments});
    IF {key} IS NOT NULL THEN
        INSERT INTO {keys} (key) VALUES ({receipt}) ON CONFLICT DO NOTHING;
    END IF;
    {if_guarded}BEGIN
    UPDATE {source} AS marked SET {mark} WHERE marked.ctid = NEW.ctid AND marked.tableoid = TG_RELID AND {state} <> 1;
    {if_guarded}EXCEPTION WHEN OTHERS THEN NULL; END;
    RETURN NULL;
END
$posthaste$;

CREATE TRIGGER {forward_name} AFTER INSERT ON {source} FOR EACH ROW EXECUTE FUNCTION {forward}();
