-- The triggers of a table, or of a whole database. Only a user with the TRIGGER privilege sees them.
-- The columns are those of postgres/triggers.sql.
SELECT TRIGGER_NAME, 1, DEFINER, ACTION_STATEMENT, {schema}, EVENT_OBJECT_TABLE, '', '', 0 FROM information_schema.TRIGGERS
WHERE EVENT_OBJECT_SCHEMA = {schema}
  AND EVENT_OBJECT_TABLE = {table}
