-- The result rows that are not messages. Kind 0 is the revision of a lane, which is nonzero only if something other
-- than a relay has changed its rows. Kind 4 reports that a row may be scheduled.
SELECT 0::smallint AS kind, 0::bigint AS ord, NULL::bigint AS seq, NULL::uuid AS id, l.lane, NULL AS event_type,
       NULL AS aggregate_type, NULL AS aggregate_id, NULL::bytea AS payload, NULL::integer AS size, NULL AS content_type,
       NULL AS headers, NULL AS idempotency_key, NULL::integer AS attempts, NULL::timestamptz AS created_at,
       l.revision, NULL::tid AS row_ctid
FROM {outbox_lane} l WHERE l.destination = 'default' AND l.revision <> 0 AND l.lane >= 0
UNION ALL
SELECT 4::smallint, 0, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL
FROM waiting, may_block WHERE exist OR blocks
UNION ALL
-- The server's time, and a number that changes with the server process and with the table's file (see rewind.rs).
SELECT 9::smallint, 0, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, clock_timestamp(),
       (date_part('epoch', pg_postmaster_start_time()) * 1000000)::bigint
           + coalesce(pg_relation_filenode({text:outbox}::regclass)::bigint, 0), NULL
