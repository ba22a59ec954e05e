-- Counts messages by state. It examines at most $1 rows of each state (NULL: all), so that the cost does not grow with
-- the table. If $2 is set, it lists the ready rows and their index is not read (see bloat.rs).
--
-- If a limit is reached, the oldest ready row is searched among the first rows of each lane. The lanes that begin with
-- a blocked row share four times the limit. In any other lane, the search ends at the first row.
WITH lanes AS MATERIALIZED (
    SELECT lane FROM {outbox_lane} WHERE lane >= 0 AND destination = 'default'
), ready AS MATERIALIZED (
    SELECT r.created_at, {blocker:r} IS NOT NULL AS blocked
    FROM ((SELECT seq, aggregate_type, aggregate_id, created_at FROM {outbox}
           WHERE $2 IS NULL AND status = 0 AND next_attempt_at IS NULL LIMIT $1)
          UNION ALL
          SELECT seq, aggregate_type, aggregate_id, created_at FROM {outbox}
          WHERE id = ANY ($2) AND (status = 0 AND next_attempt_at IS NULL) IS TRUE) r
), scheduled AS MATERIALIZED (
    SELECT h.next_attempt_at, h.next_attempt_at <= now() AS due, h.was_tried, {blocker:h} IS NOT NULL AS blocked
    FROM (SELECT seq, aggregate_type, aggregate_id, next_attempt_at, last_error IS NOT NULL OR attempts > 0 AS was_tried
          FROM {outbox} WHERE status = 0 AND next_attempt_at IS NOT NULL LIMIT $1) h
), due AS MATERIALIZED (
    SELECT h.next_attempt_at, {blocker:h} IS NOT NULL AS blocked FROM lanes l CROSS JOIN LATERAL (
        SELECT seq, aggregate_type, aggregate_id, next_attempt_at FROM {outbox} t
        WHERE t.lane = l.lane AND t.status = 0 AND t.next_attempt_at <= now() OFFSET 0
    ) h WHERE (SELECT count(*) FROM scheduled) = $1 LIMIT $1
), share AS MATERIALIZED (
    SELECT least($1, greatest($1::numeric * 4 / greatest(count(DISTINCT l.lane), 1), 100))::bigint AS per_lane
    FROM lanes l CROSS JOIN LATERAL (
        (SELECT seq, aggregate_type, aggregate_id FROM {outbox} t
         WHERE $2 IS NULL AND t.lane = l.lane AND t.status = 0 AND t.next_attempt_at IS NULL ORDER BY t.seq LIMIT 1)
        UNION ALL
        (SELECT seq, aggregate_type, aggregate_id FROM {outbox} t
         WHERE t.lane = l.lane AND t.status = 0 AND t.next_attempt_at <= now() ORDER BY t.next_attempt_at LIMIT 1)
    ) r WHERE {blocker:r} IS NOT NULL
)
SELECT (SELECT count(*) FROM ready) AS ready_examined,
       (SELECT count(*) FROM ready WHERE blocked) AS ready_blocked,
       (SELECT count(*) FROM scheduled) AS scheduled_examined,
       (SELECT count(*) FROM scheduled WHERE blocked) AS scheduled_blocked,
       (SELECT count(*) FROM scheduled WHERE due AND NOT blocked) AS scheduled_ready,
       (SELECT count(*) FROM scheduled WHERE NOT due) AS later,
       (SELECT count(*) FROM scheduled WHERE NOT due AND was_tried) AS backing_off,
       (SELECT count(*) FROM due) AS due_examined,
       (SELECT count(*) FROM due WHERE blocked) AS due_blocked,
       (SELECT count(*) FROM (SELECT FROM {outbox} WHERE status = -1 LIMIT $1) d) AS dead,
       (SELECT count(DISTINCT lane) FROM {outbox_lane} WHERE lane >= 0) AS lanes,
       (SELECT count(DISTINCT l.lane) FROM {outbox_lane} l JOIN {outbox_relay} r ON r.id = l.owner
        WHERE l.lane >= 0 AND r.leased_until > now()) AS leased,
       now() AS now, least(
           (SELECT min(created_at) FROM ready WHERE NOT blocked),
           (SELECT min(next_attempt_at) FROM scheduled WHERE due AND NOT blocked),
           (SELECT min(next_attempt_at) FROM due WHERE NOT blocked),
           (SELECT min(o.created_at) FROM lanes l CROSS JOIN LATERAL (
               SELECT r.created_at FROM (
                   SELECT * FROM {outbox} t WHERE t.lane = l.lane AND t.status = 0 AND t.next_attempt_at IS NULL
                   ORDER BY t.seq LIMIT (SELECT per_lane FROM share)) r
               WHERE {blocker:r} IS NULL LIMIT 1) o WHERE $2 IS NULL AND (SELECT count(*) FROM ready) = $1),
           (SELECT min(o.next_attempt_at) FROM lanes l CROSS JOIN LATERAL (
               SELECT r.next_attempt_at FROM (
                   SELECT * FROM {outbox} t WHERE t.lane = l.lane AND t.status = 0 AND t.next_attempt_at <= now()
                   ORDER BY t.next_attempt_at LIMIT (SELECT per_lane FROM share)) r
               WHERE {blocker:r} IS NULL LIMIT 1) o WHERE (SELECT count(*) FROM due) = $1)
       ) AS oldest
