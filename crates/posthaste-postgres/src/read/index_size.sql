-- The size in bytes of an index. A partitioned index has none, so its largest partition counts. 0 if the index is
-- missing.
coalesce(nullif(pg_relation_size(to_regclass({text:{row}})), 0),
         (SELECT max(pg_relation_size(relid)) FROM pg_partition_tree(to_regclass({text:{row}}))), 0)
