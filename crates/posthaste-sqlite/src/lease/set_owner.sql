-- Changes the lane's owner for a destination, and increments its token. The write lock prevents changes between reading
-- the owners and this update.
UPDATE main.{outbox_lane} SET owner = ?2, token = token + 1 WHERE lane = 0 AND destination = ?1
