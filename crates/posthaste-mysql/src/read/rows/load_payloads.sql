-- The payloads that were left out of rows.
SELECT t.id, t.payload FROM {outbox} t FORCE INDEX (PRIMARY) WHERE t.id IN (:ids) AND t.created_ts BETWEEN :from AND :until
