-- Only a table that Posthaste created has these columns as STORED. An adopted table gets them as VIRTUAL.
SET @posthaste_table = (SELECT CASE
    WHEN COUNT(*) = 0 THEN 'missing'
    WHEN SUM(COLUMN_NAME IN ('lane', 'held_key') AND LOCATE('STORED', EXTRA) AND COLUMN_COMMENT <> 'posthaste') = 2 THEN 'created'
    WHEN SUM(COLUMN_NAME IN ('aggregate_type', 'aggregate_id', 'event_type', 'payload', 'attempt_count', 'processed_at')) = 6 THEN 'adopted'
    ELSE 'foreign' END
    FROM information_schema.COLUMNS WHERE {is:outbox});

SET @posthaste_has_lanes = EXISTS (SELECT 1 FROM information_schema.COLUMNS
    WHERE {is:outbox_lane} AND COLUMN_NAME = 'token');

-- The added columns have a comment. Versions before 0.1.3 set none, but appended the columns in a fixed order. They put
-- next_attempt_at before these two, where it cannot be told from the column that velmie/outbox uses for retries, so it stays.
SET @posthaste_first = (SELECT IF(@posthaste_has_lanes
        AND MAX(IF(COLUMN_NAME = 'tombstone', ORDINAL_POSITION, NULL)) = MAX(IF(COLUMN_NAME = 'parked', ORDINAL_POSITION, NULL)) + 1,
        MIN(ORDINAL_POSITION), NULL)
    FROM information_schema.COLUMNS WHERE {is:outbox} AND COLUMN_NAME IN ('parked', 'tombstone'));

-- These variables have one character set, because the collations of the catalog and the connection can conflict.
SET @posthaste_indexed = (SELECT CONVERT(COALESCE(GROUP_CONCAT(DISTINCT COLUMN_NAME), '') USING utf8mb4)
    FROM information_schema.STATISTICS WHERE {is:outbox}
    AND INDEX_NAME NOT IN ('posthaste_seq', {indexes})
    AND COLUMN_NAME IN ('seq', {columns}));

SET @posthaste_has_sequence = EXISTS (SELECT 1 FROM information_schema.STATISTICS
    WHERE {is:outbox} AND INDEX_NAME = 'posthaste_seq');

-- An index of the user's on next_attempt_at shows that velmie/outbox schedules retries.
SET @posthaste_added = (SELECT CONVERT(COALESCE(GROUP_CONCAT(COLUMN_NAME), '') USING utf8mb4)
    FROM information_schema.COLUMNS WHERE {is:outbox} AND @posthaste_table = 'adopted'
    AND COLUMN_NAME IN ('seq', {columns})
    AND (COLUMN_COMMENT = 'posthaste' OR IF(COLUMN_NAME = 'seq', @posthaste_has_sequence, ORDINAL_POSITION >= @posthaste_first))
    AND NOT (COLUMN_NAME = 'next_attempt_at' AND FIND_IN_SET('next_attempt_at', @posthaste_indexed)));

-- A trigger of any table can be a producer. This matches an INSERT that names an added column, and a call of the procedure.
-- The characters with the code 92 quote the names. [^!-~] is whitespace, spelled so that no driver sees a placeholder.
SET @posthaste_producer = CONCAT(
    '[^a-z0-9_]', CHAR(92 USING utf8mb4), 'Q', CONVERT({name:outbox} USING utf8mb4), CHAR(92 USING utf8mb4), 'E',
    '[^!-~]*[(]([^)]*[^a-z0-9_]|)(', REPLACE(@posthaste_added, ',', '|'), ')[^a-z0-9_]|',
    '[^a-z0-9_]', CHAR(92 USING utf8mb4), 'Q', CONVERT({name:outbox_enqueue} USING utf8mb4), CHAR(92 USING utf8mb4), 'E',
    '[^!-~]*[(]');

{check_visibility}
{find_branches}
SET @posthaste_refusal = 'DO `nothing was dropped because of the previous error`';

-- MySQL cannot prepare SIGNAL. The error about an unknown column shows the text. Each step runs the refusal in place of
-- its change, so a client that continues after an error loses no data. The error shows 192 characters. Some tools take
-- two hyphens for a comment, even in a string.
SET @posthaste_refusal = CONVERT(CASE
    WHEN @posthaste_table = 'foreign'
    THEN 'DO `a table has the name of the outbox, but is not a Posthaste outbox`'
    WHEN EXISTS (SELECT 1 FROM information_schema.COLUMNS WHERE {is:outbox_adopted})
        OR EXISTS (SELECT 1 FROM information_schema.TRIGGERS WHERE EVENT_OBJECT_SCHEMA = {database}
            AND LOCATE('posthaste_rows', ACTION_STATEMENT)
            AND LOCATE(CAST(CONCAT('INTO `', {name:outbox_key}, '`') AS BINARY), CAST(ACTION_STATEMENT AS BINARY)))
    THEN 'DO `a table is adopted, so run posthaste adopt with the undo option first`'
    WHEN @posthaste_table = 'adopted' AND NOT @posthaste_has_lanes AND EXISTS (SELECT 1 FROM information_schema.TABLES
        WHERE TABLE_SCHEMA = {database} AND TABLE_NAME IN ({side_names}))
    THEN 'DO `a table has the name of a side table, but Posthaste has not adopted the outbox`'
    WHEN @posthaste_table = 'adopted' AND NOT FIND_IN_SET('held_key', @posthaste_added) AND EXISTS (SELECT 1 FROM information_schema.COLUMNS
        WHERE {is:outbox} AND COLUMN_NAME = 'held_key')
    THEN 'DO `the columns that Posthaste added cannot be told from yours, so drop them and their indexes by hand first`'
    WHEN EXISTS (SELECT 1 FROM information_schema.COLUMNS WHERE {is:outbox}
        AND FIND_IN_SET(COLUMN_NAME, @posthaste_added) AND FIND_IN_SET(COLUMN_NAME, @posthaste_indexed))
    THEN 'DO `an index of yours uses a column that Posthaste added, so change or drop that index first`'
    WHEN @posthaste_added <> '' AND EXISTS (SELECT 1 FROM information_schema.TRIGGERS
        WHERE EVENT_OBJECT_SCHEMA = {database} AND EVENT_OBJECT_TABLE = {name:outbox}
        AND CONVERT(REPLACE(REPLACE(ACTION_STATEMENT, '`', ''), '"', '') USING utf8mb4)
            REGEXP CONCAT('(NEW|OLD)[.](', REPLACE(@posthaste_added, ',', '|'), ')([^a-z0-9_]|$)'))
    THEN 'DO `a trigger of yours uses a column that Posthaste added, so change or drop that trigger first`'
    WHEN @posthaste_added <> '' AND EXISTS (SELECT 1 FROM information_schema.TRIGGERS WHERE EVENT_OBJECT_SCHEMA = {database}
        AND CONVERT(REPLACE(REPLACE(ACTION_STATEMENT, '`', ''), '"', '') USING utf8mb4) REGEXP @posthaste_producer)
    THEN 'DO `a trigger of yours enqueues with a column or procedure that Posthaste added, so change or drop that trigger first`'
    WHEN @posthaste_sees_tables IS NOT TRUE
    THEN 'DO `this user cannot see all tables, so branches and adopted tables could be overlooked. Grant it SELECT on the database`'
    WHEN @posthaste_added <> '' AND @posthaste_sees_triggers IS NOT TRUE AND @posthaste_triggers_checked IS NOT TRUE
    THEN 'DO `cannot see if a trigger uses a column that Posthaste added. Grant TRIGGER on the database to this user directly, or check yourself and first run SET @posthaste_triggers_checked = 1`'
    WHEN EXISTS (SELECT 1 FROM information_schema.ROUTINES WHERE ROUTINE_SCHEMA = {database}
        AND ROUTINE_NAME IN ({procedures}) AND ROUTINE_TYPE = 'PROCEDURE' AND ROUTINE_COMMENT <> 'posthaste')
    THEN 'DO `a procedure of yours has the name of the enqueue procedure, so rename it first`'
    WHEN @posthaste_claims IS NULL OR @posthaste_records IS NULL OR @posthaste_branches IS NULL OR @posthaste_objects IS NULL
        OR @posthaste_drop_branches IS NULL OR @posthaste_undelivered IS NULL
    THEN 'DO `nothing was dropped because the branches could not be read`'
    WHEN EXISTS (SELECT 1 FROM information_schema.KEY_COLUMN_USAGE WHERE TABLE_SCHEMA = {database} AND REFERENCED_TABLE_SCHEMA = {database}
        AND ((@posthaste_table = 'created' AND REFERENCED_TABLE_NAME = {name:outbox}) OR REFERENCED_TABLE_NAME IN ({side_names})
            OR JSON_CONTAINS(JSON_EXTRACT(@posthaste_objects, '$[*][2]'), JSON_QUOTE(REFERENCED_TABLE_NAME))))
    THEN 'DO `a foreign key of yours refers to a table of the outbox, so drop that key first`'
    WHEN @posthaste_undelivered <> ''
    THEN CONCAT('DO `a branch has undelivered messages (pending or dead), so deliver them, or give them up with posthaste ',
        REPLACE(@posthaste_undelivered, '`', '``'), '`')
    WHEN @posthaste_unnamed_procedure IS NOT NULL AND OCTET_LENGTH(@posthaste_name) <= 42 AND LENGTH(@posthaste_destinations) <= 70
    THEN CONCAT('DO `this script does not name every branch, so print it again with posthaste migrate -', '-print -', '-uninstall -', '-add-branch ',
        REPLACE(@posthaste_destinations, '`', '``'), '`')
    WHEN @posthaste_unnamed_procedure IS NOT NULL
    THEN CONCAT('DO `this script does not name every branch, so first run DROP PROCEDURE ', REPLACE(@posthaste_unnamed_procedure, '`', '``'), '`')
    END USING utf8mb4);

-- The branches go before the records that identify them.
SET @posthaste_change = COALESCE(@posthaste_refusal, @posthaste_drop_procedures);
{run}

SET @posthaste_change = COALESCE(@posthaste_refusal, @posthaste_drop_branches);
{run}

-- An adopted table loses its indexes, its virtual columns and its other columns in separate statements, which the server
-- can run online.
SET @posthaste_change = COALESCE(@posthaste_refusal, IF(@posthaste_table = 'created', CONCAT('DROP TABLE ', {text:outbox}),
    (SELECT CONCAT('ALTER TABLE ', {text:outbox}, ' ', CONVERT(GROUP_CONCAT(DISTINCT 'DROP INDEX ', INDEX_NAME) USING utf8mb4))
    FROM information_schema.STATISTICS WHERE {is:outbox}
    AND INDEX_NAME IN ({indexes}))), 'DO 0');
{run}

SET @posthaste_change = COALESCE(@posthaste_refusal,
    (SELECT CONCAT('ALTER TABLE ', {text:outbox}, ' ', CONVERT(GROUP_CONCAT('DROP COLUMN ', COLUMN_NAME) USING utf8mb4))
    FROM information_schema.COLUMNS WHERE {is:outbox}
    AND FIND_IN_SET(COLUMN_NAME, @posthaste_added) AND LOCATE('VIRTUAL', EXTRA)), 'DO 0');
{run}

-- A conversion to a sequence has also given id its default.
SET @posthaste_change = COALESCE(@posthaste_refusal,
    (SELECT CONCAT('ALTER TABLE ', {text:outbox}, ' ', CONVERT(GROUP_CONCAT(
        IF(COLUMN_NAME = 'id', 'ALTER COLUMN id DROP DEFAULT', CONCAT('DROP COLUMN ', COLUMN_NAME))) USING utf8mb4))
    FROM information_schema.COLUMNS WHERE {is:outbox}
    AND (FIND_IN_SET(COLUMN_NAME, @posthaste_added)
        OR (COLUMN_NAME = 'id' AND @posthaste_has_sequence AND LOCATE('uuid_short', CONVERT(COLUMN_DEFAULT USING utf8mb4))))), 'DO 0');
{run}

SET @posthaste_change = COALESCE(@posthaste_refusal, {drop_side_tables});
{run}

-- MySQL cannot prepare DROP PROCEDURE. After a refusal, a read-only session makes it fail.
SET @posthaste_change = IF(@posthaste_refusal IS NULL, 'DO 0', 'SET SESSION TRANSACTION READ ONLY');
{run}

-- A user without ALTER ROUTINE may drop only the procedures that it has created, even with IF EXISTS.
{drop_procedures}

SET @posthaste_change = IF(@posthaste_refusal IS NULL, 'DO 0', 'SET SESSION TRANSACTION READ WRITE');
{run}
