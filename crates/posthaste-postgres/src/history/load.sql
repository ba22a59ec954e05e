-- The entries of one message, a line for each.
SELECT array_to_string(posthaste_history, chr(10)) FROM {outbox} WHERE id = $1
