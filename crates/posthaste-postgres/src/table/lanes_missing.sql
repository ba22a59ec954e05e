-- Whether a destination lacks the row of any lane. `default` has one more row, for maintenance.
EXISTS (SELECT FROM (SELECT name FROM {outbox_destination} UNION SELECT 'default') {row}
        WHERE (SELECT count(*) FROM {outbox_lane} WHERE destination = {row}.name)
              < coalesce({lane_count:}, 1) + ({row}.name = 'default')::integer)
