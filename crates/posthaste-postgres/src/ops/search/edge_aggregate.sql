-- As edge_all.sql, for the key ($4, $5) by the optional index.
SELECT CASE WHEN $3
    THEN (SELECT id FROM {outbox} WHERE aggregate_type = $4 AND aggregate_id = $5 AND aggregate_id <> ''
          AND id < $1 ORDER BY id DESC OFFSET $2 - 1 LIMIT 1)
    ELSE (SELECT id FROM {outbox} WHERE aggregate_type = $4 AND aggregate_id = $5 AND aggregate_id <> ''
          AND id > $1 ORDER BY id OFFSET $2 - 1 LIMIT 1)
END
