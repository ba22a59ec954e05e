-- The assignment that adds an entry to the row t. The parts are joined as bytes, because their character sets differ.
t.posthaste_history = SUBSTRING_INDEX(CONCAT_WS(X'0A', CONCAT(
    :prefix, ROUND(UNIX_TIMESTAMP(NOW(6)) * 1000000),
    ',"error":', CAST(COALESCE(JSON_QUOTE(CONVERT(t.last_error USING utf8mb4)), 'null') AS BINARY),
    ',"user":', CAST(:user AS BINARY), ',"event":', :event, '}'), t.posthaste_history), X'0A', :entries)
