-- Makes a destination known that no relay served before. What was there before there were destinations is that of `default`.
INSERT INTO main.{outbox_destination} (name, number)
SELECT ?1, CASE ?1 WHEN 'default' THEN 0 ELSE coalesce(max(number), 0) + 1 END FROM main.{outbox_destination}
WHERE true
ON CONFLICT DO NOTHING
