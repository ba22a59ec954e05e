-- The highest sequence number, from the end of its index. It includes uncommitted rows, which a snapshot would have to skip.
SET TRANSACTION ISOLATION LEVEL READ UNCOMMITTED;
SELECT t.seq, COALESCE(CAST(UNIX_TIMESTAMP(t.created_at) * 1000000 AS SIGNED), 0) AS created
FROM {outbox} t FORCE INDEX (posthaste_seq) ORDER BY t.seq DESC LIMIT 1
