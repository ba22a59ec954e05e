-- Locks the relay's lanes so that none is acquired while the lease is being renewed: other relays skip locked lanes.
-- The lock is shared because a settle takes it too.
SELECT lane, destination, token FROM {outbox_lane} FORCE INDEX (PRIMARY) WHERE (:assignments) AND owner = :relay
ORDER BY lane, destination LOCK IN SHARE MODE
