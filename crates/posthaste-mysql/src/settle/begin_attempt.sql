-- Records the start of an attempt, if the record is still pending. fence.sql has locked the lane.
UPDATE {outbox} FORCE INDEX (PRIMARY) SET attempt_count = :attempts
WHERE id = :id AND created_ts = :created_ts AND status = 0
