-- The assignment that adds an entry to the row t. last_error may have any character set.
-- A history of ten entries loses one, and older_entries.sql says which.
t.posthaste_history = CONCAT_WS(X'0A',
    CAST(JSON_OBJECT(
        'at', CAST(UNIX_TIMESTAMP(NOW(6)) * 1000000 AS SIGNED),
        'error', CONVERT(t.last_error USING utf8mb4),
        'user', CONVERT(:user USING utf8mb4),
        'event', JSON_EXTRACT(CONVERT(:event USING utf8mb4), '$')) AS BINARY),
    SUBSTRING_INDEX(t.posthaste_history, X'0A', 9 - :older),
    NULLIF(SUBSTRING_INDEX(t.posthaste_history, X'0A', 0 - :older), X''))
