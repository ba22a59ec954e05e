-- Releases lanes, and invalidates their tokens.
UPDATE {outbox_lane} FORCE INDEX (PRIMARY) SET owner = NULL, token = token + 1 WHERE (:assignments) AND lane >= 0 AND owner = :relay
