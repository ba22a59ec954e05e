-- Stores a relay's report, in the transaction that renews its lease.
UPDATE main.{outbox_relay} SET report = ?2 WHERE id = ?1
