-- What the table is, unless it is of a supported kind, and whether a foreign key refers to it.
SELECT CASE WHEN type = 'view' THEN 'a view' WHEN sql LIKE 'CREATE VIRTUAL%' THEN 'a virtual table' END,
       EXISTS (SELECT 1 FROM sqlite_master other, pragma_foreign_key_list(other.name) f
               WHERE other.type = 'table' AND f."table" = {table} COLLATE NOCASE)
FROM sqlite_master WHERE type IN ('table', 'view') AND name = {table} COLLATE NOCASE
