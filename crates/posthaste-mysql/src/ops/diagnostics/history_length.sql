-- The number of committed transactions whose old row versions InnoDB has not purged yet.
SELECT `COUNT` AS length FROM information_schema.INNODB_METRICS WHERE NAME = 'trx_rseg_history_len'
