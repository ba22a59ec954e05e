-- Whether rows are missing from the lane table.
SELECT {lanes_missing:d}
