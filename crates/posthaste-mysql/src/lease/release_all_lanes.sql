-- Releases the relay's lanes, and the maintenance lease in lane -1.
UPDATE {outbox_lane} FORCE INDEX (PRIMARY) SET owner = NULL, token = token + 1, leased_until = NULL
WHERE ((:assignments) OR lane = -1) AND owner = :relay
