-- The effect, kind, name and definition of each rule of the table that concerns an UPDATE or a DELETE. New rows are marked
-- before they are inserted, so a trigger can only keep imported rows from being marked.
SELECT 'checks', 'constraint', CAST(t.CONSTRAINT_NAME AS CHAR), CAST(k.CHECK_CLAUSE AS CHAR)
FROM information_schema.TABLE_CONSTRAINTS t
JOIN information_schema.CHECK_CONSTRAINTS k ON k.CONSTRAINT_NAME = t.CONSTRAINT_NAME AND k.CONSTRAINT_SCHEMA = {schema}
WHERE t.TABLE_SCHEMA = {schema} AND t.TABLE_NAME = {table} AND t.CONSTRAINT_TYPE = 'CHECK'
UNION ALL
SELECT IF(EVENT_MANIPULATION = 'UPDATE', 'skips update', 'skips delete'), 'trigger', CAST(TRIGGER_NAME AS CHAR), ''
FROM information_schema.TRIGGERS
WHERE EVENT_OBJECT_SCHEMA = {schema} AND EVENT_OBJECT_TABLE = {table} AND EVENT_MANIPULATION <> 'INSERT'
