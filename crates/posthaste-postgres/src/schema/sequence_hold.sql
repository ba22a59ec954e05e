-- Records that the sequence has fallen behind, until renumber.sql clears the record. The lag itself disappears once the
-- sequence passes the table's rows, although their order is still wrong. Nothing else uses the maintenance lane's revision.
-- $1 is the result of sequence_version.sql, so that a repair since then is not undone.
UPDATE {outbox_lane} SET revision = 1 WHERE lane = -1 AND revision = 0 AND xmin::text = $1
