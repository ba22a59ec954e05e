-- Each relay, with the number of lanes that it owns.
SELECT id, name, leased_until, (SELECT count(DISTINCT lane) FROM main.{outbox_lane} WHERE owner = id AND lane >= 0),
    destinations, unrouted
FROM main.{outbox_relay} ORDER BY started_at, id
