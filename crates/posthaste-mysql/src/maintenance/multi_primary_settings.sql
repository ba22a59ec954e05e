-- The settings that show whether other servers accept writes too. Each exists only on some servers.
SHOW GLOBAL VARIABLES WHERE Variable_name IN ('wsrep_on', 'wsrep_provider', 'group_replication_group_name',
    'group_replication_single_primary_mode', 'auto_increment_increment')
