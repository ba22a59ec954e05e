-- Starts the snapshot in which a read sees all of its rows. It takes no row locks, and ends with the read.
-- It needs REPEATABLE READ.
START TRANSACTION WITH CONSISTENT SNAPSHOT, READ ONLY
