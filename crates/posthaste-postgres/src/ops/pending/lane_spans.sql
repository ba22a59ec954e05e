-- For each lane, the positions of its unscheduled rows at the offsets $1 and 2 * $1, and of its last one.
SELECT (SELECT seq FROM {outbox} t WHERE t.lane = l.lane AND t.status = 0 AND t.next_attempt_at IS NULL
        ORDER BY seq OFFSET $1 LIMIT 1) AS sample_start,
       (SELECT seq FROM {outbox} t WHERE t.lane = l.lane AND t.status = 0 AND t.next_attempt_at IS NULL
        ORDER BY seq OFFSET 2 * $1 LIMIT 1) AS sample_end,
       (SELECT seq FROM {outbox} t WHERE t.lane = l.lane AND t.status = 0 AND t.next_attempt_at IS NULL
        ORDER BY seq DESC LIMIT 1) AS last
FROM {outbox_lane} l WHERE l.lane >= 0 AND l.destination = 'default'
