-- Locks the lanes of the rows to change, in order and before the rows, as a settle does.
SELECT lane FROM {outbox_lane} FORCE INDEX (PRIMARY) WHERE lane IN (:lanes) ORDER BY lane, destination FOR UPDATE
