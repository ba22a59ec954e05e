-- The filter conditions of a scan. Unset parameters are NULL or false.
(?3 IS NULL OR (CAST(aggregate_id AS TEXT) = ?4 AND CAST(aggregate_type AS TEXT) = ?3))
AND (?5 IS NULL OR CAST(idempotency_key AS TEXT) = ?5) AND (?6 IS NULL OR instr(event_type, ?6) > 0)
AND (?7 IS NULL OR created_at >= ?7) AND (?8 IS NULL OR created_at <= ?8)
AND (NOT ?9 OR status = 1) AND (NOT ?10 OR last_error IS NOT NULL) AND (?11 IS NULL OR status <> 0 AND status_at < ?11)
