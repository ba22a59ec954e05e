-- Fails with error 1690 if one of the locked lanes has a live owner after all, which aborts the later statements of the
-- same round trip. It sees everything committed before the lanes were locked, including a lease renewed in the
-- meantime.
SELECT 18446744073709551615 + (COUNT(*) > 0) AS is_free FROM {outbox_lane} FORCE INDEX (PRIMARY)
WHERE (:conflicting) AND owner IN (SELECT id FROM {outbox_relay} WHERE leased_until > SYSDATE(6))
