-- Finds the branches and what they hold. A script has no loops, so each step passes a JSON array to the next. A step
-- that fails leaves NULL, which makes the script refuse.
SET @posthaste_claims = NULL, @posthaste_records = NULL, @posthaste_branches = NULL, @posthaste_objects = NULL,
    @posthaste_undelivered = NULL, @posthaste_change = NULL, @posthaste_drop_branches = NULL,
    @posthaste_concat_limit = @@SESSION.group_concat_max_len, SESSION group_concat_max_len = 16777216;

SET @posthaste_name = CONVERT(IF(@@lower_case_table_names = 1, LOWER({name:outbox}), {name:outbox}) USING utf8mb4) COLLATE utf8mb4_bin,
    @posthaste_qualifier = CONCAT('`', REPLACE(CONVERT({database} USING utf8mb4), '`', '``'), '`.') COLLATE utf8mb4_bin,
    @posthaste_named = CONVERT(JSON_ARRAY({branches}) USING utf8mb4) COLLATE utf8mb4_bin;

-- An outbox claims each branch whose name begins with its own, or with the 46 bytes that a shortened name keeps. The
-- lane table reveals a branch whose message table was dropped by hand.
SET @posthaste_claims = (
    WITH listed AS (
        SELECT DISTINCT CONVERT(TABLE_NAME USING utf8mb4) COLLATE utf8mb4_bin AS name, COLUMN_NAME = 'held_key' AS has_messages
        FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = {database} AND COLUMN_NAME IN ('held_key', 'token')
    ), branches AS (
        SELECT name AS branch FROM listed WHERE has_messages AND RIGHT(name, 8) = '__branch'
        UNION SELECT LEFT(name, CHAR_LENGTH(name) - 5) FROM listed WHERE RIGHT(name, 13) = '__branch_lane'
    ), claimants AS (
        SELECT name AS claimant FROM listed WHERE has_messages UNION SELECT @posthaste_name
    ), pairs AS (
        SELECT branch, claimant, CONCAT(claimant, '_to_') AS prefix, LEFT(branch, CHAR_LENGTH(branch) - 17) AS kept
        FROM branches, claimants WHERE RIGHT(claimant, 8) <> '__branch'
    ), claims AS (
        SELECT branch, claimant, CHAR_LENGTH(IF(LOCATE(prefix, branch) = 1, prefix, kept)) AS matched,
            MAX(@posthaste_name IN (branch, claimant)) OVER (PARTITION BY branch) AS is_relevant
        FROM pairs
        WHERE LOCATE(prefix, branch) = 1 OR (LOCATE(kept, prefix) = 1 AND OCTET_LENGTH(LEFT(prefix, CHAR_LENGTH(kept) + 1)) > 46)
    )
    SELECT CONCAT('[', COALESCE(GROUP_CONCAT(JSON_ARRAY(branch, claimant, matched)), ''), ']') FROM claims WHERE is_relevant);

-- The names that each claimant has recorded.
SET @posthaste_change = (
    SELECT CONCAT('SELECT CONCAT(''['', CONCAT_WS('','', ', COALESCE(GROUP_CONCAT(DISTINCT CONCAT(
        '(SELECT GROUP_CONCAT(JSON_ARRAY(_utf8mb4 X''', HEX(claimant), ''', CONVERT(name USING utf8mb4))) FROM ',
        @posthaste_qualifier, '`', REPLACE(TABLE_NAME, '`', '``'), '`)')), 'NULL'), '), '']'') INTO @posthaste_records')
    FROM JSON_TABLE(@posthaste_claims, '$[*]' COLUMNS (claimant {string} PATH '$[1]')) AS claims
    JOIN information_schema.COLUMNS ON TABLE_SCHEMA = {database} AND COLUMN_NAME = 'paused_at'
        AND CONVERT(TABLE_NAME USING utf8mb4) IN (CONCAT(claimant, '_destination'), IF(claimant = @posthaste_name, {name:outbox_destination}, claimant)));
{run}

-- A branch belongs to the outbox that has recorded its destination, or else to the one that matches most of its name.
-- The hash in its name is the 32-bit FNV-1a of the outbox in ASCII lower case, a zero byte and the destination.
SET @posthaste_branches = (
    WITH RECURSIVE recorded AS (
        SELECT DISTINCT claimant, SUBSTRING_INDEX(REPLACE(name, 'branch:', ''), '@', 1) AS destination
        FROM JSON_TABLE(@posthaste_records, '$[*]' COLUMNS (
            claimant {string} PATH '$[0]',
            name {string} PATH '$[1]')) AS records
    ), hashed (claimant, destination, rest, hash) AS (
        SELECT claimant, destination, CAST(CONCAT(claimant, CHAR(0 USING utf8mb4), destination) AS BINARY), 2166136261 | 0 FROM recorded
        UNION ALL
        SELECT claimant, destination, SUBSTRING(rest, 2),
            ((hash ^ (ASCII(rest) + IF(LOCATE(X'00', rest) AND ASCII(rest) BETWEEN 65 AND 90, 32, 0))) * 16777619) & 4294967295
        FROM hashed WHERE LENGTH(rest) > 0
    ), ranked AS (
        SELECT branch, claims.claimant = @posthaste_name AS is_own, matched + IF(hash IS NULL, 0, 100) AS strength
        FROM JSON_TABLE(@posthaste_claims, '$[*]' COLUMNS (
            branch {string} PATH '$[0]',
            claimant {string} PATH '$[1]',
            matched INT PATH '$[2]')) AS claims
        LEFT JOIN hashed ON hashed.claimant = claims.claimant AND LENGTH(rest) = 0
            AND (branch = CONCAT(hashed.claimant, '_to_', destination, '__branch')
                OR RIGHT(branch, 16) = CONCAT(LOWER(LPAD(HEX(hash), 8, '0')), '__branch'))
    ), owned AS (
        SELECT branch FROM ranked GROUP BY branch HAVING MAX(IF(is_own, strength, 0)) > MAX(IF(is_own, 0, strength))
        UNION SELECT branch FROM JSON_TABLE(@posthaste_named, '$[*]' COLUMNS (branch {string} PATH '$')) AS named
    )
    SELECT CONCAT('[', COALESCE(GROUP_CONCAT(JSON_QUOTE(branch)), ''), ']') FROM owned);

-- The tables and procedures of those branches. A name that would exceed 64 characters has the hash of the branch. A
-- table of the user's can have the name of a branch but not its columns, or be a copy without side tables.
SET @posthaste_objects = (
    WITH RECURSIVE hashed (branch, rest, hash) AS (
        SELECT branch, CAST(branch AS BINARY), 2166136261 | 0
        FROM JSON_TABLE(@posthaste_branches, '$[*]' COLUMNS (branch {string} PATH '$')) AS branches
        UNION ALL
        SELECT branch, SUBSTRING(rest, 2), ((hash ^ ASCII(rest)) * 16777619) & 4294967295 FROM hashed WHERE LENGTH(rest) > 0
    ), expected AS (
        SELECT branch, suffix, IF(CHAR_LENGTH(CONCAT(branch, suffix)) <= 64, CONCAT(branch, suffix),
            CONCAT(LEFT(branch, 55 - CHAR_LENGTH(suffix)), '_', LOWER(LPAD(HEX(hash), 8, '0')), suffix)) AS name
        FROM hashed, JSON_TABLE(JSON_ARRAY('', '_enqueue', {side_suffixes}),
            '$[*]' COLUMNS (suffix {string} PATH '$')) AS suffixes
        WHERE LENGTH(rest) = 0
    ), listed AS (
        SELECT CONVERT(TABLE_NAME USING utf8mb4) COLLATE utf8mb4_bin AS name, FALSE AS is_procedure,
            MAX(COLUMN_NAME = 'held_key') AS has_messages
        FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = {database} GROUP BY 1
        UNION ALL
        SELECT CONVERT(ROUTINE_NAME USING utf8mb4) COLLATE utf8mb4_bin, TRUE, FALSE FROM information_schema.ROUTINES
        WHERE ROUTINE_SCHEMA = {database} AND ROUTINE_TYPE = 'PROCEDURE' AND ROUTINE_COMMENT = 'posthaste'
    ), objects AS (
        SELECT branch, suffix, listed.name,
            MIN(suffix <> '' OR has_messages) OVER (PARTITION BY branch) AS has_columns,
            MAX(suffix IN ('_lane', '_migrations')) OVER (PARTITION BY branch) AS has_side_tables
        FROM expected JOIN listed ON listed.name = expected.name AND is_procedure = (suffix = '_enqueue')
    )
    SELECT CONCAT('[', COALESCE(GROUP_CONCAT(
        JSON_ARRAY(branch, suffix, name, CONCAT(@posthaste_qualifier, '`', REPLACE(name, '`', '``'), '`'))), ''), ']')
    FROM objects WHERE has_columns AND has_side_tables);

-- The tables by which a repeated run finds a branch are dropped last. Only MariaDB can drop a procedure whose name the
-- script does not contain.
SELECT
    COALESCE(CONCAT('DROP TABLE IF EXISTS ',
        GROUP_CONCAT(IF(suffix = '_enqueue', NULL, quoted) ORDER BY suffix = '_lane', suffix = '')), 'DO 0'),
    COALESCE(CONCAT('BEGIN NOT ATOMIC ', GROUP_CONCAT(IF(suffix = '_enqueue' AND LOCATE('MariaDB', VERSION()),
        CONCAT('EXECUTE IMMEDIATE _utf8mb4 X''', HEX(CONCAT('DROP PROCEDURE ', quoted)), '''', CHAR(59 USING utf8mb4)),
        NULL) SEPARATOR ' '), ' END'), 'DO 0'),
    MIN(IF(suffix = '_enqueue' AND NOT LOCATE('MariaDB', VERSION()) AND NOT JSON_CONTAINS(@posthaste_named, JSON_QUOTE(branch)), name, NULL)),
    GROUP_CONCAT(IF(suffix = '_enqueue', SUBSTRING(LEFT(branch, CHAR_LENGTH(branch) - 8), CHAR_LENGTH(@posthaste_name) + 5), NULL) ORDER BY branch)
INTO @posthaste_drop_branches, @posthaste_drop_procedures, @posthaste_unnamed_procedure, @posthaste_destinations
FROM JSON_TABLE(@posthaste_objects, '$[*]' COLUMNS (
    branch {string} PATH '$[0]',
    suffix {string} PATH '$[1]',
    name {string} PATH '$[2]',
    quoted {string} PATH '$[3]')) AS objects;

-- Undelivered messages must survive if their outbox does: an adopted table, or one that loses only this branch. The
-- result is the command that gives up the first of them, or empty.
SET @posthaste_change = (
    WITH guarded AS (
        SELECT name FROM JSON_TABLE(@posthaste_objects, '$[*]' COLUMNS (name {string} PATH '$[2]')) AS objects
        WHERE @posthaste_table = 'adopted' AND RIGHT(name, 8) = '__branch'
        UNION
        SELECT name FROM JSON_TABLE(@posthaste_claims, '$[*]' COLUMNS (name {string} PATH '$[0]')) AS claims
        WHERE @posthaste_table = 'created' AND name = @posthaste_name
    )
    SELECT CONCAT('SELECT COALESCE(', COALESCE(GROUP_CONCAT(CONCAT(
        '(SELECT CONCAT(IF(status = 0, ''cancel'', ''discard''), _utf8mb4 X''', HEX(CONCAT(' -', '-all -', '-table ', name)), ''') FROM ',
        @posthaste_qualifier, '`', REPLACE(name, '`', '``'),
        '` WHERE status = 0 OR (status = -1 AND NOT (INSTR(last_error, ', QUOTE({cancelled}), ') <=> 1)) LIMIT 1)') ORDER BY name), 'NULL'),
        ', '''') INTO @posthaste_undelivered')
    FROM guarded);
{run}

SET SESSION group_concat_max_len = @posthaste_concat_limit;
