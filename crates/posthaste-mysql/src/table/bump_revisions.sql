-- Increments the revisions of lanes, which makes their relays read them from the start.
UPDATE {outbox_lane} FORCE INDEX (PRIMARY) SET revision = revision + 1 WHERE lane IN (:lanes) AND destination = 'default'
