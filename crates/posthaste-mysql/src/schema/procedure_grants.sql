-- The accounts that may execute the procedure. MySQL revokes that privilege when the procedure is dropped.
SELECT User AS user, Host AS host FROM mysql.procs_priv
WHERE Db = :database AND Routine_name = :name AND Routine_type = 'PROCEDURE' AND FIND_IN_SET('Execute', Proc_priv)
