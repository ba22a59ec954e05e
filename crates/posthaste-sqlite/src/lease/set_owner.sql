-- Changes the owner of the lane for a destination, and with it the token. The write lock keeps others out between looking
-- and taking.
UPDATE main.{outbox_lane} SET owner = ?2, token = token + 1 WHERE lane = 0 AND destination = ?1
