-- Every destination that a relay has ever served.
SELECT name FROM main.{outbox_destination} ORDER BY name
