-- Returns a row if new sessions log statements, under which InnoDB refuses writes at READ COMMITTED.
SELECT 1 FROM DUAL WHERE @@global.log_bin AND @@global.binlog_format = 'STATEMENT'
