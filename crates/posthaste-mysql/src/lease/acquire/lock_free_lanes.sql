-- Locks all rows that conflict with the lanes to acquire in this transaction, without waiting. They always include the
-- row of `default`, so two relays never acquire the same lane at once. An owner whose lease expired may have crashed
-- while publishing.
SELECT lane, destination, owner IS NOT NULL AS expired FROM {outbox_lane} FORCE INDEX (PRIMARY)
WHERE (:conflicting) ORDER BY lane, destination FOR UPDATE NOWAIT
