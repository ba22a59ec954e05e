-- A page of pending messages, oldest first. What is ready comes from each lane's index, a page from each; what is held
-- back has no index by its place and is sorted.
SELECT {info:t} FROM (
    SELECT r.* FROM {outbox_lane} l CROSS JOIN LATERAL (
        SELECT * FROM {outbox} r WHERE r.lane = l.lane AND r.status = 0 AND r.next_attempt_at IS NULL AND r.seq > $1
        ORDER BY r.seq FETCH FIRST $2 ROWS WITH TIES
    ) r WHERE l.lane >= 0 AND l.destination = 'default'
    UNION ALL
    (SELECT * FROM {outbox} h WHERE h.status = 0 AND h.next_attempt_at IS NOT NULL AND h.seq > $1 ORDER BY h.seq FETCH FIRST $2 ROWS WITH TIES)
) t ORDER BY t.seq FETCH FIRST $2 ROWS WITH TIES
