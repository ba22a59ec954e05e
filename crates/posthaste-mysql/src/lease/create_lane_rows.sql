-- Creates the lane rows of new destinations. Each destination has its own range of tokens.
INSERT IGNORE INTO {outbox_lane} (lane, destination, token)
SELECT l.lane, d.name, d.number << 48 FROM {outbox_destination} d STRAIGHT_JOIN {outbox_lane} l
WHERE l.lane >= 0 AND l.destination = 'default' AND d.name IN (:names)
