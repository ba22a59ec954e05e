-- Releases everything that a relay owns, including the maintenance lease.
UPDATE main.{outbox_lane} SET owner = NULL, token = token + 1, leased_until = NULL WHERE owner = ?1
