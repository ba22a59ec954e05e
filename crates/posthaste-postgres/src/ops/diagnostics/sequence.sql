-- The settings of the sequence that orders messages. Any role may read them.
SELECT s.name, q.seqcache > 1 OR q.seqincrement < 0 AS is_unordered, has_sequence_privilege(s.name, 'SELECT') AS is_readable
FROM pg_get_serial_sequence({text:outbox}, 'seq') s(name) JOIN pg_catalog.pg_sequence q ON q.seqrelid = s.name::regclass
