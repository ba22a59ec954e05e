-- Whether the last row up to a sequence number was inserted after that number had been taken. One probe into the index.
SET TRANSACTION ISOLATION LEVEL READ UNCOMMITTED;
SELECT t.created_at > :since AND t.created_at <= SYSDATE(6) AS reused
FROM {outbox} t FORCE INDEX (posthaste_seq) WHERE t.seq <= :seq ORDER BY t.seq DESC LIMIT 1
