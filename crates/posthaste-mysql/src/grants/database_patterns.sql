-- The database names and patterns on which an account has grants. Those of another account need SELECT on the mysql database.
-- Without a host, the name is user@% or a MariaDB role.
SELECT DISTINCT TABLE_SCHEMA AS pattern FROM information_schema.SCHEMA_PRIVILEGES
WHERE CONVERT(GRANTEE USING utf8mb4) COLLATE utf8mb4_bin IN (:account, :role)
