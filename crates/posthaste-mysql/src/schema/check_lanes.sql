-- Whether a destination lacks the row of any lane. `default` has one more row, for maintenance. Locks nothing.
SELECT COUNT(*) > 0 AS missing FROM (SELECT name FROM {outbox_destination} UNION SELECT _binary 'default') d
WHERE (SELECT COUNT(*) FROM {outbox_lane} l WHERE l.destination = d.name AND l.lane < :count) < :count + (d.name = 'default')
