-- Returns a row if any key has a scheduled row. Otherwise no row is blocked.
SELECT 1 FROM {outbox} b FORCE INDEX (posthaste_held) WHERE b.held_key >= 0 LIMIT 1
