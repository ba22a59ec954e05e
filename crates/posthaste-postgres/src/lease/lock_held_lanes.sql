-- Locks the relay's lanes in order, so that no other relay takes one during the renewal: lock_free_lanes.sql skips
-- locked rows. Returns a row for each destination in $2.
WITH held AS MATERIALIZED (
    SELECT lane, destination, token FROM {outbox_lane} WHERE owner = $1 AND lane >= 0 ORDER BY lane, destination FOR SHARE
)
SELECT (SELECT array_agg(lane ORDER BY lane) FROM held WHERE destination = w.name) AS held,
       (SELECT array_agg(token ORDER BY lane) FROM held WHERE destination = w.name) AS tokens,
       w.name IN (SELECT name FROM {outbox_destination}) AS is_registered,
       (SELECT count(*) FROM {outbox_lane} WHERE lane >= 0 AND destination = 'default') AS total,
       (SELECT max(version) FROM {outbox_migrations}) AS version,
       {lanes_missing:d} AS lanes_missing,
       row_security_active({text:outbox}) OR row_security_active({text:outbox_lane})
           OR row_security_active({text:outbox_migrations}) AS row_security
FROM unnest($2) WITH ORDINALITY AS w(name, ord) ORDER BY w.ord
