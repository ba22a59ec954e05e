-- Registers a destination on first use. `default` gets number 0, which also covers the data from before destinations
-- existed. `WHERE true` lets SQLite parse the ON CONFLICT clause after a SELECT.
INSERT INTO main.{outbox_destination} (name, number)
SELECT ?1, CASE ?1 WHEN 'default' THEN 0 ELSE coalesce(max(number), 0) + 1 END FROM main.{outbox_destination}
WHERE true
ON CONFLICT DO NOTHING
