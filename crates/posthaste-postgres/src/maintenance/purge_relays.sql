-- Deletes the relays whose lease expired more than a day ago.
DELETE FROM {outbox_relay} WHERE leased_until < now() - interval '1 day'
