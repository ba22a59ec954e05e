-- The procedure of this name, if the user has any privilege on it. The comment tells ours from a user's own.
SELECT ROUTINE_COMMENT = 'posthaste' AS ours FROM information_schema.ROUTINES
WHERE ROUTINE_SCHEMA = :database AND ROUTINE_NAME = :name AND ROUTINE_TYPE = 'PROCEDURE'
