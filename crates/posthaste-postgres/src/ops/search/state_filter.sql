-- Whether a pending row is in the state $12, if that is set.
(CASE WHEN $12 IS NULL THEN true
      WHEN $12 <> 'blocked' AND {row}.next_attempt_at > now() THEN
          CASE WHEN {row}.last_error IS NULL AND {row}.attempts <= 0 THEN $12 IN ('waiting', 'scheduled')
               ELSE $12 IN ('waiting', 'backoff', 'backlog') END
      WHEN $12 IN ('scheduled', 'backoff', 'backlog') THEN $12 = 'backlog'
      ELSE ({blocker:{row}} IS NULL) = ($12 = 'ready') END)
