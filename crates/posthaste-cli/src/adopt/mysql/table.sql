-- What the table is, unless it is of a supported kind, and whether a foreign key refers to it.
SELECT CASE WHEN TABLE_TYPE NOT IN ('BASE TABLE', 'SYSTEM VERSIONED') THEN CONCAT('a ', LOWER(CAST(TABLE_TYPE AS CHAR)))
            WHEN NOT ENGINE <=> 'InnoDB' THEN CONCAT('a table with the engine ', COALESCE(CAST(ENGINE AS CHAR), 'unknown')) END,
       EXISTS (SELECT 1 FROM information_schema.REFERENTIAL_CONSTRAINTS
               WHERE UNIQUE_CONSTRAINT_SCHEMA = {schema} AND REFERENCED_TABLE_NAME = {table})
FROM information_schema.TABLES WHERE TABLE_SCHEMA = {schema} AND TABLE_NAME = {table}
