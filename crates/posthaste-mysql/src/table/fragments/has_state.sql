-- Whether a pending row is in a state, such as 'ready' or 'scheduled'. Every row matches NULL.
(:state IS NULL OR CASE
    WHEN :state <> 'blocked' AND {row}.next_attempt_at > NOW(6) THEN
        CASE WHEN {row}.last_error IS NOT NULL OR {row}.attempt_count > 0 THEN :state IN ('waiting', 'backoff', 'backlog')
             ELSE :state IN ('waiting', 'scheduled') END
    WHEN :state IN ('scheduled', 'backoff', 'backlog') THEN :state = 'backlog'
    ELSE ({blocker:{row}} IS NULL) = (:state = 'ready') END)
