-- Whether one of these holds and one on the lane l.lane for l.destination exclude each other: `default` takes every message.
((l.lane, l.destination) IN (SELECT lane, destination FROM {row})
 OR (l.lane, 'default') IN (SELECT lane, destination FROM {row})
 OR l.destination = 'default' AND l.lane IN (SELECT lane FROM {row}))
