-- The last position that the sequence of the table $1 has issued. NULL without SELECT on the sequence.
SELECT CASE WHEN has_sequence_privilege(s.name, 'SELECT') THEN pg_sequence_last_value(s.name::regclass) END AS last_issued
FROM (SELECT pg_get_serial_sequence($1, 'seq') AS name) s
