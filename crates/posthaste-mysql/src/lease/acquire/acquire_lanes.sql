-- Takes lanes that are locked, and ends the holds that stood in the way.
UPDATE {outbox_lane} FORCE INDEX (PRIMARY) SET token = token + 1, owner = IF(:wanted, :relay, NULL)
WHERE (:conflicting) AND (owner IS NOT NULL OR :wanted)
