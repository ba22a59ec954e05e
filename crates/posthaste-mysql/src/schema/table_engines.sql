-- The existing tables with these names, and their engines.
SELECT TABLE_NAME AS name, ENGINE AS engine FROM information_schema.TABLES
WHERE TABLE_SCHEMA = :database AND TABLE_NAME IN (:tables)
