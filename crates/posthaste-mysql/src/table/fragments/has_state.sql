-- Whether a pending row is in a state: 'ready', 'waiting' or 'blocked'. Every row matches NULL.
(:state IS NULL OR CASE WHEN :state <> 'blocked' AND {row}.next_attempt_at > NOW(6) THEN :state = 'waiting'
                        ELSE ({blocker:{row}} IS NULL) = (:state = 'ready') END)
