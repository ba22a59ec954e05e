-- The numbers of the lanes.
SELECT lane FROM {outbox_lane} WHERE lane >= 0 AND destination = 'default'
