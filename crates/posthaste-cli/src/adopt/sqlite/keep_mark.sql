-- Marks a kept row again when the application overwrites its mark. A trigger on the receipts would keep the table from
-- being rebuilt, because SQLite renames no table while a trigger refers to a dropped one.
-- It has the name of the trigger in prune.sql, which every release drops.
CREATE TRIGGER {prune} AFTER UPDATE ON {source} WHEN {unsent} AND {has_receipt}
BEGIN
    UPDATE OR IGNORE {source} SET {mark} WHERE {key_name} = {key};
END;
