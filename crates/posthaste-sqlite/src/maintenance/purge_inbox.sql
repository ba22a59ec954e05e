-- Deletes expired inbox entries. They are stored in insertion order, so only the first ?1 are examined.
DELETE FROM main.{outbox_inbox}
WHERE seq IN (SELECT seq FROM main.{outbox_inbox} NOT INDEXED ORDER BY seq LIMIT ?1) AND seen_at < ?2
