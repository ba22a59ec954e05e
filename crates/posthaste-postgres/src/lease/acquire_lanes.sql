-- Acquires the locked lanes that are still free. This statement's snapshot includes everything committed before they
-- were locked, and so any lease that was renewed meanwhile. Conflicting assignments are revoked. Returns the lanes that
-- were taken over from an expired lease.
--
-- $1 the relay; $2, $3 the locked rows; $4 the destinations for which lanes are wanted.
WITH owned AS MATERIALIZED (
    SELECT lane, destination, owner FROM {outbox_lane} WHERE lane = ANY ($2) AND owner IS NOT NULL
), held AS MATERIALIZED (
    SELECT lane, destination FROM owned
    WHERE owner = $1 OR owner IN (SELECT id FROM {outbox_relay} WHERE leased_until > clock_timestamp())
       OR (lane, destination) NOT IN (SELECT * FROM unnest($2, $3))
), free AS MATERIALIZED (
    SELECT l.lane, l.destination FROM unnest($2, $3) AS l(lane, destination)
    WHERE l.destination = ANY ($4) AND ((l.lane, 'default') IN (SELECT * FROM unnest($2, $3))) IS TRUE
      AND NOT {lane_conflict:held}
), taken AS (
    UPDATE {outbox_lane} l SET owner = CASE WHEN l.destination = ANY ($4) THEN $1 END, token = l.token + 1
    WHERE l.lane = ANY ($2) AND (l.owner IS NOT NULL OR l.destination = ANY ($4)) AND {lane_conflict:free}
)
SELECT l.lane, l.destination FROM free l WHERE {lane_conflict:owned}
