-- The relay's lanes, which this transaction has locked.
SELECT lane, destination, token FROM {outbox_lane} WHERE owner = $1 AND lane >= 0
