-- The row with the lowest sequence number, from the start of its index. It includes uncommitted rows.
SELECT {witness:t} FROM {outbox} t FORCE INDEX (posthaste_seq) ORDER BY t.seq LIMIT 1
