-- The position and status of a message.
SELECT seq, status FROM main.{outbox} INDEXED BY {outbox_id} WHERE id = ?1
