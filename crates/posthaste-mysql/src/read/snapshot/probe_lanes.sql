-- The revisions of lanes, and whether each may have unscheduled and scheduled rows. Unscheduled rows are at the start of a
-- lane in the index. The crowded lanes are not probed, because that would cross their uncommitted rows.
SELECT l.lane, l.revision,
       IF(l.lane IN (:crowded), 1, (SELECT 1 FROM {outbox} t FORCE INDEX (posthaste_ready)
                                    WHERE t.status = 0 AND t.lane = l.lane AND t.next_attempt_at IS NULL LIMIT 1)) AS ready,
       IF(l.lane IN (:crowded), TRUE, {has_scheduled:l}) AS held
FROM {outbox_lane} l WHERE l.lane IN (:lanes) AND l.destination = 'default'
