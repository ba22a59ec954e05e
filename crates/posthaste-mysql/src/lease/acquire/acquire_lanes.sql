-- Acquires locked lanes, and clears the owners of the rows that conflict with them.
UPDATE {outbox_lane} FORCE INDEX (PRIMARY) SET token = token + 1, owner = IF(:wanted, :relay, NULL)
WHERE (:conflicting) AND (owner IS NOT NULL OR :wanted)
