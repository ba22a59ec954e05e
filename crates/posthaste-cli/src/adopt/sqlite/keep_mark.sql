-- Marks a kept row again when the application resets its status to the default. A trigger on the receipts would keep the
-- table from being rebuilt, because SQLite renames no table while a trigger refers to a dropped one.
-- It has the name of the trigger in prune.sql, which every release drops.
-- The UPDATE compares the status, because a value of NEW lacks the column's affinity.
CREATE TRIGGER {prune} AFTER UPDATE ON {source} WHEN {has_receipt}
BEGIN
    UPDATE OR IGNORE {source} SET {mark} WHERE {key_name} = {key} AND {has_lost_mark};
END;
