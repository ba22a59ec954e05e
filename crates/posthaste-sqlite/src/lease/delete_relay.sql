-- Deletes the row of a relay that stops.
DELETE FROM main.{outbox_relay} WHERE id = ?1
