-- The procedure of this name, if the user has any privilege on it. The comment distinguishes Posthaste's from another.
SELECT ROUTINE_COMMENT = 'posthaste' AS is_posthaste FROM information_schema.ROUTINES
WHERE ROUTINE_SCHEMA = :database AND ROUTINE_NAME = :name AND ROUTINE_TYPE = 'PROCEDURE'
