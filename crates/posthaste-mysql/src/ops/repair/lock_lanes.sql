-- Locks the lanes of the rows to change, in order and before the rows, as a settle does. Without a column outside the
-- primary key, MySQL may scan that index and lock every lane.
SELECT lane, token FROM {outbox_lane} FORCE INDEX (PRIMARY) WHERE lane IN (:lanes) ORDER BY lane, destination FOR UPDATE
