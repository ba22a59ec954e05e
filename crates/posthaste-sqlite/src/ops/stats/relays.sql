-- Each relay, with the number of lanes that it owns.
-- A waiting relay is left out once it has stopped writing its row; see waiting.rs in the core.
SELECT id, name, leased_until, (SELECT count(DISTINCT lane) FROM main.{outbox_lane} WHERE owner = id AND lane >= 0) AS lanes,
    destinations, unrouted
FROM main.{outbox_relay}
WHERE destinations <> ',(waiting),' OR leased_until > ?1 - 3615000
ORDER BY started_at, id
