-- The number of lanes, the number of rows per lane, and the schema version, which a renewal needs. Locks nothing.
SELECT (SELECT COUNT(*) FROM {outbox_lane} WHERE lane >= 0 AND destination = 'default') AS total,
       (SELECT COUNT(*) FROM {outbox_lane} WHERE lane = 0) AS rows_of_lane,
       (SELECT MAX(version) FROM {outbox_migrations}) AS version
