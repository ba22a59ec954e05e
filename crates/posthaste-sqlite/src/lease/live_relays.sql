-- The relays whose lease has not expired. Operators run this on an outbox that lacks relay-health, so `*` reads the report.
SELECT * FROM main.{outbox_relay} WHERE leased_until > ?1 ORDER BY started_at, id
