-- Locks these lanes until the end of the transaction, so that no relay can acquire one meanwhile. Fails with error 1690
-- unless the relay holds all of them with these tokens, which aborts the later statements of the same round trip.
SELECT 18446744073709551615 + (COUNT(*) <> :count) AS fenced FROM {outbox_lane} FORCE INDEX (PRIMARY)
WHERE lane IN (:lanes) AND owner = :relay AND (lane, token) IN (:held)
LOCK IN SHARE MODE
