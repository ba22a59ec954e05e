-- The rows of the outbox, counted up to $1 and estimated, and the space of its partitions and indexes. The statistics
-- of live rows are lost in a crash, and `reltuples` is as old as the last vacuum.
SELECT (SELECT count(*) FROM (SELECT FROM {outbox} ORDER BY id LIMIT $1) t) AS counted,
       coalesce(sum(greatest(c.reltuples::bigint, pg_stat_get_live_tuples(c.oid))), 0)::bigint AS estimated,
       coalesce(sum(pg_total_relation_size(c.oid)), 0)::bigint AS bytes
FROM pg_catalog.pg_class c
WHERE c.relkind = 'r'
  AND c.oid = ANY (ARRAY(SELECT inhrelid FROM pg_catalog.pg_inherits WHERE inhparent = {text:outbox}::regclass)
                   || {text:outbox}::regclass::oid)
