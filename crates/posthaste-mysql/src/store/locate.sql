-- The upper bits of UUID_SHORT are the server's start time in seconds. MariaDB has no server_uuid, and skips the comment.
-- Containers and clones can agree in all of this, so `shares_server_with` confirms a match.
SELECT CONCAT_WS(' ', @@hostname, @@port, HEX(@@datadir), @@server_id, UUID_SHORT() >> 24 /*!50700 , @@server_uuid */) AS server
