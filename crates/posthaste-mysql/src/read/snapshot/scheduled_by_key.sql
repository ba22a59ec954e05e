-- The scheduled rows with some key hashes, in index order. The caller separates keys that share a hash. May be one arm
-- of a UNION ALL.
(SELECT :scan AS scan, {entry:t}, t.aggregate_type, t.aggregate_id, t.held_key, t.lane,
        t.status = 0 AND t.next_attempt_at <= NOW(6) AS due
 FROM {outbox} t FORCE INDEX (posthaste_held)
 WHERE t.held_key IN (:hashes) AND :range
 ORDER BY t.held_key, t.:order, t.id LIMIT :limit)
