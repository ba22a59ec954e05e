-- The revisions of lanes in the snapshot of a read, and whether each has scheduled rows.
SELECT l.lane, l.revision, {has_scheduled:l} AS held
FROM {outbox_lane} l WHERE l.lane IN (:lanes) AND l.destination = 'default'
