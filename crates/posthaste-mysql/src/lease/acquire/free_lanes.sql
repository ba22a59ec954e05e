-- Finds lanes that appear to be free. Locked rows are being renewed, settled or acquired, and are skipped. The
-- statement is its own transaction, so its locks end with it.
SELECT lane, destination FROM {outbox_lane} FORCE INDEX (PRIMARY)
WHERE lane >= 0 AND (owner IS NULL OR owner NOT IN (:live))
ORDER BY lane, destination FOR UPDATE SKIP LOCKED
