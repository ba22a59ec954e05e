-- Wakes an idle relay after a plain INSERT. It follows the table if that is renamed or copied.
CREATE OR REPLACE FUNCTION {function}() RETURNS trigger LANGUAGE plpgsql AS $call$
DECLARE
    installed_on CONSTANT name[] := parse_ident({text:outbox});
    wake text;
BEGIN
    IF TG_TABLE_SCHEMA = installed_on[1] AND TG_TABLE_NAME = installed_on[2] THEN
        PERFORM pg_notify({channel}, '') FROM {outbox_wake} WHERE idle;
        RETURN NULL;
    END IF;
    wake := format('%I.%I', TG_TABLE_SCHEMA, TG_TABLE_NAME || '_wake');
    IF to_regclass(wake) IS NOT NULL THEN
        EXECUTE format('SELECT pg_notify($1::name, '''') FROM %s WHERE idle', wake) USING TG_TABLE_SCHEMA || '.' || TG_TABLE_NAME;
    END IF;
    RETURN NULL;
END
$call$;
