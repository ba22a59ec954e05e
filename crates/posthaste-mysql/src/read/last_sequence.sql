-- The row with the highest sequence number, from the end of its index. It includes uncommitted rows, which a snapshot
-- would have to skip.
SELECT {witness:t} FROM {outbox} t FORCE INDEX (posthaste_seq) ORDER BY t.seq DESC LIMIT 1
