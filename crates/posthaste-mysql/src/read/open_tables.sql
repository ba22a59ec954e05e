-- In_use counts the running statements of all users that have a table open. Unlike the process list, it needs only a
-- privilege on that table.
SHOW OPEN TABLES FROM :database LIKE :pattern
