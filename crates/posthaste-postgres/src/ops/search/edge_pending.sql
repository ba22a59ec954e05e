-- As edge_all.sql, for pending rows by position. Ready rows are indexed by lane, so the step ends where the first lane
-- has used its share. Scheduled rows have no index by position and are sorted.
WITH lanes AS (
    SELECT lane, greatest($2 / count(*) OVER (), least($2, 100)) AS share
    FROM {outbox_lane} WHERE lane >= 0 AND destination = 'default'
)
SELECT CASE WHEN $3 THEN greatest(
    (SELECT max((SELECT seq FROM {outbox} r WHERE r.lane = l.lane AND status = 0 AND next_attempt_at IS NULL AND seq < $1
                 ORDER BY seq DESC OFFSET l.share LIMIT 1)) FROM lanes l),
    (SELECT seq FROM {outbox} WHERE status = 0 AND next_attempt_at IS NOT NULL AND seq < $1
     ORDER BY seq DESC OFFSET $2 - 1 LIMIT 1))
ELSE least(
    (SELECT min((SELECT seq FROM {outbox} r WHERE r.lane = l.lane AND status = 0 AND next_attempt_at IS NULL AND seq > $1
                 ORDER BY seq OFFSET l.share LIMIT 1)) FROM lanes l),
    (SELECT seq FROM {outbox} WHERE status = 0 AND next_attempt_at IS NOT NULL AND seq > $1
     ORDER BY seq OFFSET $2 - 1 LIMIT 1))
END
