-- The payloads that load_rows.sql omitted. The range of created_ts allows partition pruning.
SELECT t.id, t.payload FROM {outbox} t FORCE INDEX (PRIMARY) WHERE t.id IN (:ids) AND t.created_ts BETWEEN :from AND :until
