-- Whether the lane assignment l conflicts with any in the argument. Two assignments of one lane conflict if they have
-- the same destination or if either is for `default`, which receives every message.
((l.lane, l.destination) IN (SELECT lane, destination FROM {row})
 OR (l.lane, 'default') IN (SELECT lane, destination FROM {row})
 OR l.destination = 'default' AND l.lane IN (SELECT lane FROM {row}))
