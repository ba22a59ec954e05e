-- The relays whose lease has not expired. `*` includes the report if its column exists.
SELECT * FROM main.{outbox_relay} WHERE leased_until > ?1 ORDER BY started_at, id
