-- The last row up to a sequence number, committed or not. One probe into the index.
SELECT {witness:t} FROM {outbox} t FORCE INDEX (posthaste_seq) WHERE t.seq <= :seq ORDER BY t.seq DESC LIMIT 1
