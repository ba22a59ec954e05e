-- The first rows of the index of blocking rows, by lane and blocker.
SELECT r.lane, r.blocked_by, COUNT(*) AS total, MIN(r.major) AS first_sequence
FROM (SELECT t.lane, :major AS major, CASE WHEN t.status = 0 THEN {blocker:t} END AS blocked_by
      FROM {outbox} t FORCE INDEX (posthaste_held) WHERE t.held_key >= 0 LIMIT :limit) r
GROUP BY r.lane, r.blocked_by
