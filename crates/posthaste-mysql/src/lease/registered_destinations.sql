-- Which of these destinations a relay served before.
SELECT name FROM {outbox_destination} WHERE name IN (:names)
