-- Each trigger's name, whether it fires, its definer and its code. Only a user with the TRIGGER privilege sees them.
SELECT TRIGGER_NAME, 1, DEFINER, ACTION_STATEMENT FROM information_schema.TRIGGERS
WHERE EVENT_OBJECT_SCHEMA = {schema} AND EVENT_OBJECT_TABLE = {table}
