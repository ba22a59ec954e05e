-- The tables on which this user has a privilege. It reads only names, for which MariaDB opens no table.
SELECT TABLE_SCHEMA, TABLE_NAME FROM information_schema.TABLES WHERE TABLE_SCHEMA IN ({databases})
