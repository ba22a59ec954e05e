-- The ctid by which to settle a row. PostgreSQL 13 does not prune partitions in a prepared UPDATE or DELETE, and would
-- read that ctid in all of them. On that version, the rows of a partition get NULL.
CASE WHEN {row}.tableoid = {text:outbox}::regclass OR (SELECT current_setting('server_version_num')::integer >= 140000)
     THEN {row}.ctid END
