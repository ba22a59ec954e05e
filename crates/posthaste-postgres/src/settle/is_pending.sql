-- Whether the message $1 is pending. The subquery keeps the planner from choosing an index of pending rows.
SELECT FROM (SELECT status FROM {outbox} WHERE id = $1 OFFSET 0) t WHERE t.status = 0
