-- Locks all rows that have to do with lanes that were free, to take them in the same transaction, and waits for nobody. That of
-- `default` is always among them, so that two relays never take the same lane at once. An owner whose lease ran out may have been
-- publishing when it died.
SELECT lane, destination, owner IS NOT NULL AS expired FROM {outbox_lane} FORCE INDEX (PRIMARY)
WHERE (:conflicting) ORDER BY lane, destination FOR UPDATE NOWAIT
