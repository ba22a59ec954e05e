-- The lanes that the relay holds, with their tokens.
SELECT lane, destination, token FROM {outbox_lane} WHERE owner = :relay AND lane >= 0 ORDER BY lane, destination
