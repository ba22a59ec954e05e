-- Whether the table can be adopted, and whether a foreign key refers to it.
SELECT type = 'table' AND sql NOT LIKE 'CREATE VIRTUAL%',
       EXISTS (SELECT 1 FROM sqlite_master other, pragma_foreign_key_list(other.name) f
               WHERE other.type = 'table' AND f."table" = {table} COLLATE NOCASE)
FROM sqlite_master WHERE type IN ('table', 'view') AND name = {table} COLLATE NOCASE
