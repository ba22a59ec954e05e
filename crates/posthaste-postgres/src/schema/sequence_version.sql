-- The version of the row that sequence_hold.sql marks. renumber.sql changes it.
SELECT xmin::text FROM {outbox_lane} WHERE lane = -1
