-- Creates a lane's row for a destination, on first use or after it was deleted. The token starts at the current time,
-- so that no token is reused, plus an offset that puts it above the tokens of earlier destinations.
INSERT INTO main.{outbox_lane} (lane, destination, token)
VALUES (?1, ?2, ?3 + (SELECT coalesce(max(number), 0) FROM main.{outbox_destination} WHERE name = ?2) * (1 << 48))
ON CONFLICT DO NOTHING
