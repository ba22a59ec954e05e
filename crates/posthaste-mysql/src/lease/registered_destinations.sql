-- Those of the destinations that are registered.
SELECT name FROM {outbox_destination} WHERE name IN (:names)
