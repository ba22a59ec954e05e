-- Finds what seems to be free. Rows that somebody has locked are being renewed, settled or taken, and are left alone. It is
-- a transaction of its own, so its locks end with it.
SELECT lane, destination FROM {outbox_lane} FORCE INDEX (PRIMARY)
WHERE lane >= 0 AND (owner IS NULL OR owner NOT IN (:live))
ORDER BY lane, destination FOR UPDATE SKIP LOCKED
