-- The trigger runs after the INSERT, so it does not see rows that ON CONFLICT skips, and RETURNING is unchanged. It marks
-- the row by its address: an index or table scan would add predicate locks to a SERIALIZABLE producer. Only if a rule
-- of the table may refuse the mark does that run in a subtransaction, because many of those slow down other sessions.
--
-- A prepared UPDATE would lock every partition, so that of a partitioned table is planned for each row. It names the
-- partition, unless the mark moves the row or the partition has other privileges. The key's values then prune the others.
CREATE OR REPLACE FUNCTION {forward}() RETURNS trigger LANGUAGE plpgsql
SECURITY DEFINER SET search_path = {forward_path} SET enable_seqscan = off SET jit = off AS $posthaste$
BEGIN
    PERFORM {enqueue}({state}, {arguments});
    IF {key} IS NOT NULL THEN
        INSERT INTO {keys} (key) VALUES ({receipt}) ON CONFLICT DO NOTHING;
    END IF;
    {if_guarded}BEGIN
    {if_unpartitioned}UPDATE {source} AS marked SET {mark} WHERE marked.ctid = NEW.ctid AND marked.tableoid = TG_RELID AND {state} <> 1;
    {if_partitioned}IF ({state}) <> 1 THEN
    {if_partitioned}    EXECUTE 'UPDATE ' || CASE WHEN {stays_in_partition} AND has_schema_privilege(TG_TABLE_SCHEMA, 'USAGE')
    {if_partitioned}        AND has_table_privilege(TG_RELID, 'SELECT') AND has_table_privilege(TG_RELID, 'UPDATE')
    {if_partitioned}        AND NOT row_security_active(TG_RELID) THEN TG_RELID::regclass::text ELSE {source_text} END
    {if_partitioned}        || {mark_partition} USING NEW.ctid, TG_RELID, NEW;
    {if_partitioned}END IF;
    {if_guarded}EXCEPTION WHEN OTHERS THEN NULL; END;
    RETURN NULL;
END
$posthaste$;

CREATE TRIGGER {forward_name} AFTER INSERT ON {source} FOR EACH ROW EXECUTE FUNCTION {forward}();
