-- The bytes that a read returns for the payload of the row t. An adopted table may hold text in any character set. The first
-- result is binary, so that the server does not convert the others to a common one.
CASE WHEN t.tombstone OR t.payload IS NULL THEN CAST('' AS BINARY)
     WHEN CHARSET(t.payload) IN ('binary', 'utf8mb4') THEN t.payload
     ELSE CONVERT(t.payload USING utf8mb4) END
