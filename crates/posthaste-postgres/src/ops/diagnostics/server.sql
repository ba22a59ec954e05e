-- The server and this session. Through a pooler, `encrypted` describes the pooler's own connection.
SELECT current_setting('server_version') AS version, quote_ident(current_user) AS role,
       current_setting('transaction_read_only')::boolean AS read_only,
       EXISTS (SELECT FROM pg_catalog.pg_stat_ssl WHERE pid = pg_backend_pid() AND ssl) AS encrypted
