-- The start time has microseconds. A restored copy would have the same system identifier, so that is not used.
SELECT concat_ws(' ', extract(epoch FROM pg_catalog.pg_postmaster_start_time()), pg_catalog.current_database())
