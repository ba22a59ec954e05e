-- Whether a pending row is in the state $12, if that is set.
(CASE WHEN $12 IS NULL THEN true
      WHEN $12 <> 'blocked' AND {row}.next_attempt_at > now() THEN $12 = 'waiting'
      ELSE ({blocker:{row}} IS NULL) = ($12 = 'ready') END)
