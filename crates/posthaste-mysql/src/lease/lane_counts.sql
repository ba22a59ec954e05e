-- What a renewal has to know beforehand: how many lanes there are, how many rows each has, and the version of the schema. Locks
-- nothing.
SELECT (SELECT COUNT(*) FROM {outbox_lane} WHERE lane >= 0 AND destination = 'default') AS total,
       (SELECT COUNT(*) FROM {outbox_lane} WHERE lane = 0) AS rows_of_lane,
       (SELECT MAX(version) FROM {outbox_migrations}) AS version
