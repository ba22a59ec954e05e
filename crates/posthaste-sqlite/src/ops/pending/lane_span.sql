-- The positions of the unscheduled rows at the offsets ?1 and 2 * ?1, and of the last one. No row if there are fewer.
SELECT * FROM
    (SELECT seq AS sample_start FROM main.{outbox} INDEXED BY {outbox_ready} WHERE status = 0 AND next_attempt_at IS NULL
     ORDER BY seq LIMIT 1 OFFSET ?1),
    (SELECT seq AS sample_end FROM main.{outbox} INDEXED BY {outbox_ready} WHERE status = 0 AND next_attempt_at IS NULL
     ORDER BY seq LIMIT 1 OFFSET 2 * ?1),
    (SELECT seq AS last_seq FROM main.{outbox} INDEXED BY {outbox_ready} WHERE status = 0 AND next_attempt_at IS NULL
     ORDER BY seq DESC LIMIT 1)
