-- Returns a row if Citus stores the outbox on its workers. A local table has no entry, or one without a colocation group.
SELECT 1 FROM pg_catalog.pg_dist_partition
WHERE logicalrelid = to_regclass({text:outbox}) AND (partmethod <> 'n' OR colocationid <> 0)
