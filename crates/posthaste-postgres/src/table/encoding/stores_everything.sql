-- Whether the database stores UTF-8 text without converting it.
SELECT getdatabaseencoding() IN ('UTF8', 'SQL_ASCII')
