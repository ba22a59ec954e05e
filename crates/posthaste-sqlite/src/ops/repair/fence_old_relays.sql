-- Invalidates the tokens of relays that keep their buffer when the revision changes. Their ids are version 4 UUIDs.
UPDATE main.{outbox_lane} SET token = token + 1 WHERE lane = 0 AND substr(owner, 15, 1) = '4'
