-- Deletes the row of a relay that is leaving.
DELETE FROM {outbox_relay} WHERE id = $1
