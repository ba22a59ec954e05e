-- Those of the lanes that the relay holds, with their tokens. Locks nothing.
SELECT lane, token FROM {outbox_lane} FORCE INDEX (PRIMARY) WHERE lane IN (:lanes) AND owner = :relay
