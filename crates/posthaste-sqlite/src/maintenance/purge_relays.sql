-- Deletes relays whose lease expired long ago. A lane whose owner has no row counts as expired.
DELETE FROM main.{outbox_relay} WHERE leased_until < ?1
