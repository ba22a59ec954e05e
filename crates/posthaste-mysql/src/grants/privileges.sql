-- The privileges on a table, and on those of its columns that its counterpart has too. Unlike information_schema, these
-- tables refuse a user who may not see other users' grants, and keep the user and the host apart.
WITH granted AS (
    SELECT Host, Db, User, Table_name, Table_priv FROM mysql.tables_priv
    WHERE CONVERT(Db USING utf8mb4) COLLATE utf8mb4_bin IN (:database, IF(@@lower_case_table_names, LOWER(:database), NULL))
      AND CONVERT(Table_name USING utf8mb4) COLLATE utf8mb4_bin IN (:table, IF(@@lower_case_table_names, LOWER(:table), NULL))
)
SELECT User AS user, Host AS host, UPPER(Table_priv) AS names, NULL AS column_name,
       FIND_IN_SET('Grant', Table_priv) > 0 AS is_grantable
FROM granted
UNION ALL
SELECT User, Host, UPPER(c.Column_priv), c.Column_name, FIND_IN_SET('Grant', Table_priv) > 0
FROM granted JOIN mysql.columns_priv c USING (Host, Db, User, Table_name)
WHERE LOWER(CONVERT(c.Column_name USING utf8mb4)) COLLATE utf8mb4_bin IN (
    SELECT CONVERT(k.COLUMN_NAME USING utf8mb4) FROM information_schema.COLUMNS k
    WHERE k.TABLE_SCHEMA = :database AND k.TABLE_NAME = :counterpart)
