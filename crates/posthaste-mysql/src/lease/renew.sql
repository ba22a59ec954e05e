-- Renews the lease by writing one narrow row.
INSERT INTO {outbox_relay} (id, name, leased_until, destinations, unrouted)
VALUES (:relay, :name, NOW(6) + INTERVAL :duration MICROSECOND, :destinations, :unrouted)
ON DUPLICATE KEY UPDATE name = :name, leased_until = NOW(6) + INTERVAL :duration MICROSECOND,
    destinations = :destinations, unrouted = :unrouted
