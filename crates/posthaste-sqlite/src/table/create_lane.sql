-- Makes the row of a lane for a destination: the first time, or where somebody deleted it. Its token starts at the time,
-- so that no token is used a second time, and behind all tokens of destinations that were there before.
INSERT INTO main.{outbox_lane} (lane, destination, token)
VALUES (?1, ?2, ?3 + (SELECT coalesce(max(number), 0) FROM main.{outbox_destination} WHERE name = ?2) * (1 << 48))
ON CONFLICT DO NOTHING
