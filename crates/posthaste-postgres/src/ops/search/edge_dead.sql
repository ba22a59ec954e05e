-- As edge_all.sql, for dead rows by position.
SELECT CASE WHEN $3
    THEN (SELECT seq FROM {outbox} WHERE status = -1 AND seq < $1 ORDER BY seq DESC OFFSET $2 - 1 LIMIT 1)
    ELSE (SELECT seq FROM {outbox} WHERE status = -1 AND seq > $1 ORDER BY seq OFFSET $2 - 1 LIMIT 1)
END
