-- Deletes a row of the adopted table, by its key, when a relay deletes the row's receipt.
CREATE OR REPLACE FUNCTION {prune}() RETURNS trigger LANGUAGE plpgsql
SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $posthaste$
BEGIN
    DELETE FROM {source} AS expired WHERE {expired};
    RETURN NULL;
EXCEPTION WHEN data_exception OR integrity_constraint_violation OR syntax_error_or_access_rule_violation THEN
    -- A changed table must not stop the retention of other keys.
    RETURN NULL;
END
$posthaste$;

CREATE TRIGGER {prune_name} AFTER DELETE ON {keys} FOR EACH ROW
WHEN (starts_with(OLD.key, {prefix})) EXECUTE FUNCTION {prune}();
