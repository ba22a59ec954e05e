-- The oldest open transaction of a client, with its age in microseconds. InnoDB reports its start in the system time zone.
SELECT trx_mysql_thread_id AS id, TIMESTAMPDIFF(MICROSECOND, trx_started, CONVERT_TZ(NOW(), '+00:00', 'SYSTEM')) AS age
FROM information_schema.INNODB_TRX WHERE trx_mysql_thread_id NOT IN (0, CONNECTION_ID()) ORDER BY trx_started LIMIT 1
