-- The kind, name and definition of each CHECK constraint. Rows are marked before they are inserted, so nothing else applies.
SELECT 'constraint', t.CONSTRAINT_NAME, CAST(k.CHECK_CLAUSE AS CHAR) FROM information_schema.TABLE_CONSTRAINTS t
JOIN information_schema.CHECK_CONSTRAINTS k ON k.CONSTRAINT_NAME = t.CONSTRAINT_NAME AND k.CONSTRAINT_SCHEMA = {schema}
WHERE t.TABLE_SCHEMA = {schema} AND t.TABLE_NAME = {table} AND t.CONSTRAINT_TYPE = 'CHECK'
