-- Invalidates the tokens of relays that keep their buffer when the revision changes. Their ids are version 4 UUIDs.
UPDATE {outbox_lane} FORCE INDEX (PRIMARY) SET token = token + 1 WHERE lane IN (:lanes) AND SUBSTR(HEX(owner), 13, 1) = '4'
