-- The catalog silently omits what a user has no privilege for, so an empty result proves nothing by itself.
SET @posthaste_on_database = NULL, @posthaste_on_table = NULL, @posthaste_sees_tables = NULL, @posthaste_sees_triggers = NULL;

-- The account and its active roles. The catalog lists a role's privileges only for a user who may read the grant tables.
SET @posthaste_grantees = CONVERT(CONCAT_WS(',',
    CONCAT('''', LEFT(CURRENT_USER(), CHAR_LENGTH(CURRENT_USER()) - CHAR_LENGTH(SUBSTRING_INDEX(CURRENT_USER(), '@', -1)) - 1),
        '''@''', SUBSTRING_INDEX(CURRENT_USER(), '@', -1), ''''),
    REPLACE(CURRENT_ROLE(), '`', '''')) USING utf8mb4) COLLATE utf8mb4_bin;

-- Of an account's patterns that match the database, only one applies. A name without the wildcard CHAR(37) comes first.
SET @posthaste_on_database = (
    WITH matching AS (
        SELECT GRANTEE AS grantee, PRIVILEGE_TYPE AS privilege, RANK() OVER (PARTITION BY GRANTEE ORDER BY
            LOCATE(CHAR(37), TABLE_SCHEMA) = 0 DESC, LOCATE(CHAR(37), TABLE_SCHEMA) DESC, CHAR_LENGTH(TABLE_SCHEMA) DESC) AS precedence
        FROM information_schema.SCHEMA_PRIVILEGES
        WHERE CONVERT({database} USING utf8mb4) COLLATE utf8mb4_bin
            LIKE REPLACE(REPLACE(CONVERT(TABLE_SCHEMA USING utf8mb4), '!', '!!'), CHAR(92 USING utf8mb4), '!') ESCAPE '!'
        UNION ALL
        SELECT GRANTEE, PRIVILEGE_TYPE, 1 FROM information_schema.USER_PRIVILEGES
    )
    SELECT CONVERT(COALESCE(GROUP_CONCAT(DISTINCT privilege), '') USING utf8mb4) FROM matching
    WHERE precedence = 1 AND privilege IN ('SELECT', 'INSERT', 'UPDATE', 'TRIGGER')
        AND FIND_IN_SET(CONVERT(grantee USING utf8mb4), @posthaste_grantees));

SET @posthaste_on_table = (SELECT CONVERT(COALESCE(GROUP_CONCAT(DISTINCT PRIVILEGE_TYPE), '') USING utf8mb4)
    FROM information_schema.TABLE_PRIVILEGES WHERE {is:outbox}
    AND FIND_IN_SET(CONVERT(GRANTEE USING utf8mb4), @posthaste_grantees));

-- A user whose grants name each table cannot see whether there are further branches, or a record of adopted tables.
SET @posthaste_sees_tables = @posthaste_on_database NOT IN ('', 'TRIGGER')
    OR NOT (FIND_IN_SET('DROP', @posthaste_on_table) OR FIND_IN_SET('ALTER', @posthaste_on_table));

-- Without the TRIGGER privilege, MySQL lists no trigger. MariaDB 10.11 lists it without its body.
SET @posthaste_sees_triggers = (SELECT COUNT(ACTION_STATEMENT) = COUNT(*)
        AND (FIND_IN_SET('TRIGGER', @posthaste_on_database) OR VERSION() REGEXP '^(10[.]11|1[1-9])[.].*MariaDB')
    FROM information_schema.TRIGGERS WHERE EVENT_OBJECT_SCHEMA = {database});
