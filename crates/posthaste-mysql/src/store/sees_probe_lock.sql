-- Whether the lock of take_probe_lock.sql is held on this server.
SELECT IS_USED_LOCK(:name) IS NOT NULL AS is_held
