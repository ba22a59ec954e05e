-- Removes the relay from the relay table, which ends its lease.
DELETE FROM {outbox_relay} WHERE id = :relay
