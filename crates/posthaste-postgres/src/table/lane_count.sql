-- The number of lanes: the modulus in the function that assigns them, which outlives the rows of the lane table.
coalesce((SELECT substring(split_part(prosrc, '9223372036854775807) % ', 2) FROM '^[0-9]+')::integer
          FROM pg_catalog.pg_proc WHERE oid = to_regproc({text:outbox_lane_of})),
         (SELECT max(lane) + 1 FROM {outbox_lane}))
