-- The destinations that relays served at any time.
SELECT name FROM main.{outbox_destination} ORDER BY name
