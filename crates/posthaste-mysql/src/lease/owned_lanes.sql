-- The lanes that the relay appears to hold. Locks nothing: a later statement locks them by primary key, in order, so
-- that no scan ever waits for other relays' lanes.
SELECT lane, destination FROM {outbox_lane} WHERE owner = :relay AND lane >= 0
