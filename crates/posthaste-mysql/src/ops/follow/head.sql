-- The row at the end of the sequence's index if there is one, and the time after it was read.
SELECT CAST(UNIX_TIMESTAMP(SYSDATE(6)) * 1000000 AS SIGNED) AS now, COALESCE(MAX(t.seq), 0) AS major,
       COALESCE(CAST(UNIX_TIMESTAMP(MAX(t.created_at)) * 1000000 AS SIGNED), 0) AS created
FROM (SELECT seq, created_at FROM {outbox} FORCE INDEX (posthaste_seq) ORDER BY seq DESC LIMIT 1) t
