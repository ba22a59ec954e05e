-- Registers destinations that no relay has served before, and creates their lane rows. If two relays do this
-- concurrently, one may find its numbers in use. It then tries again at its next renewal.
WITH registered AS (
    INSERT INTO {outbox_destination} (name, number)
    SELECT w.name, CASE WHEN w.name = 'default' THEN 0 ELSE w.ord + (SELECT coalesce(max(number), 0) FROM {outbox_destination}) END
    FROM unnest($1) WITH ORDINALITY AS w(name, ord)
    WHERE w.name NOT IN (SELECT name FROM {outbox_destination})
    ORDER BY w.ord
    ON CONFLICT DO NOTHING
    RETURNING name, number::bigint << 48 AS first_token
)
INSERT INTO {outbox_lane} (lane, destination, token)
SELECT l.lane, k.name, k.first_token FROM registered k CROSS JOIN {outbox_lane} l WHERE l.lane >= 0 AND l.destination = 'default'
ON CONFLICT DO NOTHING
