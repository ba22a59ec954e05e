-- The lanes, which a range in the ready index has to list.
SELECT DISTINCT lane FROM {outbox_lane} WHERE lane >= 0
