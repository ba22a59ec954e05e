-- The number of lanes.
SELECT COALESCE(MAX(lane) + 1, 0) AS lanes FROM {outbox_lane} WHERE lane >= 0
