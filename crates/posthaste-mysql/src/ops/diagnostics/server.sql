-- The server, and the account whose privileges apply to this session.
SELECT VERSION() AS version, CURRENT_USER() AS account, @@max_allowed_packet AS max_packet,
       CONCAT(@@global.read_only) NOT IN ('0', 'OFF') OR CONCAT(@@global.innodb_read_only) NOT IN ('0', 'OFF') AS is_read_only
