-- How many entries are older than the one to drop, by the rule of posthaste::internal::history::prepend. The marker
-- occurs once in the entry of each attempt.
CASE
    -- The history is not full.
    WHEN SUBSTRING_INDEX(t.posthaste_history, X'0A', 9) = t.posthaste_history THEN 0
    -- The second oldest attempt is among the eight oldest entries, so the line breaks after it are counted.
    WHEN LENGTH(SUBSTRING_INDEX(t.posthaste_history, :marker, -2)) < LENGTH(SUBSTRING_INDEX(t.posthaste_history, X'0A', -8))
    THEN LENGTH(SUBSTRING_INDEX(t.posthaste_history, :marker, -2))
         - LENGTH(REPLACE(SUBSTRING_INDEX(t.posthaste_history, :marker, -2), X'0A', X''))
    -- The oldest entry is the first failure.
    WHEN LOCATE(:marker, SUBSTRING_INDEX(t.posthaste_history, X'0A', -1)) > 0 THEN 1
    ELSE 0
END
