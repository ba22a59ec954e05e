-- Each destination, with the number of relays that serve it at time ?1 and the number of lanes that they own.
SELECT d.name, d.paused_at,
    (SELECT count(*) FROM main.{outbox_relay} r
     WHERE r.leased_until > ?1 AND instr(r.destinations, ',' || d.name || ',') > 0) AS relays,
    (SELECT count(*) FROM main.{outbox_lane} l JOIN main.{outbox_relay} r ON r.id = l.owner
     WHERE l.lane >= 0 AND l.destination = d.name AND r.leased_until > ?1) AS lanes
FROM main.{outbox_destination} d ORDER BY d.name
