-- The script can neither add a column to an existing outbox, nor skip its indexes. The table of lanes is created last,
-- so an interrupted installation passes. The error about an invalid JSON path shows its text.
SELECT json_extract('0', 'this script is for a new outbox, but ' || name || ' exists, so run posthaste migrate instead')
FROM main.sqlite_master WHERE name = {lane} COLLATE NOCASE
    AND ((SELECT max(name = 'report') FROM pragma_table_info({relay})) = 0
        OR (SELECT count(*) FROM main.sqlite_master WHERE name COLLATE NOCASE IN ({indexes})) < {count})
