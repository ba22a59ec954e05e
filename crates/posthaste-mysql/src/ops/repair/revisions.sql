-- The revision of each lane. It reads the whole table, which has one row per lane and destination.
SELECT revision FROM {outbox_lane} WHERE lane >= 0 AND destination = 'default' ORDER BY lane
