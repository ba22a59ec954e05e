-- The server's time in microseconds, read before the snapshot.
SELECT CAST(UNIX_TIMESTAMP(NOW(6)) * 1000000 AS SIGNED) AS now
