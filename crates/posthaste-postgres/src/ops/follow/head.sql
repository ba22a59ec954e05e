-- The last position that the sequence of the table $1 has issued, or NULL without SELECT on it. A sequence gets a new file
-- when it is restarted.
SELECT CASE WHEN has_sequence_privilege(s.id, 'SELECT') THEN coalesce(pg_sequence_last_value(s.id), 0) END AS position,
       pg_relation_filenode(s.id) AS file, clock_timestamp() AS now, pg_is_in_recovery() AS is_standby
FROM (SELECT pg_get_serial_sequence($1, 'seq')::regclass AS id) s
