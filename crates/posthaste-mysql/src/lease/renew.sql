-- Renews the lease and stores the relay's report, by writing one row.
INSERT INTO {outbox_relay} (id, name, leased_until, destinations, unrouted, report)
VALUES (:relay, :name, NOW(6) + INTERVAL :duration MICROSECOND, :destinations, :unrouted, :report)
ON DUPLICATE KEY UPDATE name = :name, leased_until = NOW(6) + INTERVAL :duration MICROSECOND,
    destinations = :destinations, unrouted = :unrouted, report = :report
