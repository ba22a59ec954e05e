-- The revisions of lanes, and whether each has unscheduled and scheduled rows. Unscheduled rows are at the start of a
-- lane in the index.
SELECT l.lane, l.revision,
       (SELECT 1 FROM {outbox} t FORCE INDEX (posthaste_ready)
        WHERE t.status = 0 AND t.lane = l.lane AND t.next_attempt_at IS NULL LIMIT 1) AS ready,
       {has_scheduled:l} AS held
FROM {outbox_lane} l WHERE l.lane IN (:lanes) AND l.destination = 'default'
