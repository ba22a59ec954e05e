-- The entries of one message, a line for each.
SELECT posthaste_history AS history FROM {outbox} FORCE INDEX (PRIMARY) WHERE id = :id LIMIT 1
