-- The result of filter_candidates.sql in the same transaction.
SELECT current_setting('posthaste.characters')
