-- The payloads that load_payloads.sql misses if created_ts is wrong. This searches every partition.
SELECT t.id, t.payload FROM {outbox} t FORCE INDEX (PRIMARY) WHERE t.id IN (:ids) AND t.status = 0
