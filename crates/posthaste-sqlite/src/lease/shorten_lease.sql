-- Makes a lease end at ?3, if it still has the expiry ?2.
UPDATE main.{outbox_relay} SET leased_until = ?3 WHERE id = ?1 AND leased_until = ?2
