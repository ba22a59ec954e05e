-- A row if the table $1 has the column, which tells whether this role may write it.
SELECT has_column_privilege(attrelid, attnum, 'UPDATE')
FROM pg_catalog.pg_attribute WHERE attrelid = to_regclass($1) AND attname = 'posthaste_history'
