-- Locks the lanes that the relay holds, so that nobody takes one while the lease is being renewed: whoever wants to take a
-- lane skips those that are locked. Shared, because a settle locks them too.
SELECT lane, destination, token FROM {outbox_lane} FORCE INDEX (PRIMARY) WHERE (:assignments) AND owner = :relay
ORDER BY lane, destination LOCK IN SHARE MODE
