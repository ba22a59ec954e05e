-- The payloads that load_rows.sql omitted, by whole primary keys. On MariaDB, another row can have the same id.
SELECT t.id, t.payload FROM {outbox} t FORCE INDEX (PRIMARY) WHERE (t.id, t.created_ts) IN (:rows) AND t.status = 0
