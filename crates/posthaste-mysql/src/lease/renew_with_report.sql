-- Like renew.sql, and stores the relay's report.
INSERT INTO {outbox_relay} (id, name, leased_until, destinations, unrouted, report)
VALUES (:relay, :name, NOW(6) + INTERVAL :duration MICROSECOND, :destinations, :unrouted, :report)
ON DUPLICATE KEY UPDATE name = :name, leased_until = NOW(6) + INTERVAL :duration MICROSECOND,
    destinations = :destinations, unrouted = :unrouted, report = :report
