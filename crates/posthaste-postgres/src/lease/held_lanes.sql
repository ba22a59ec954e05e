-- What the relay holds. Its lanes are locked by this transaction.
SELECT lane, destination, token FROM {outbox_lane} WHERE owner = $1 AND lane >= 0
