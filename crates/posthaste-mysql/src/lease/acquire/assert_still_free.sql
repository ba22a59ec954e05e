-- Fails with error 1690 if one of the lanes that were locked is held after all: it sees what was committed before they were
-- locked, and so a lease that was renewed in the meantime. What stands behind it in the same round trip is then not run.
SELECT 18446744073709551615 + (COUNT(*) > 0) AS is_free FROM {outbox_lane} FORCE INDEX (PRIMARY)
WHERE (:conflicting) AND owner IN (SELECT id FROM {outbox_relay} WHERE leased_until > SYSDATE(6))
