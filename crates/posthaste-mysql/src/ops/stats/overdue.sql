-- For how many microseconds the oldest of some pending rows of a lane has been overdue. A row behind a pending scheduled
-- row is left out, because it is due no earlier than that one. apply_outcomes.sql keeps the first due time of a delayed
-- row. May be one arm of a UNION ALL.
(SELECT :are_scheduled AS are_scheduled, COUNT(*) AS examined, TIMESTAMPDIFF(MICROSECOND, MIN(CASE
    WHEN r.since <= NOW(6) AND (OCTET_LENGTH(r.aggregate_id) = 0 OR (
        SELECT 1 FROM {outbox} b FORCE INDEX (posthaste_held)
        WHERE b.held_key = CRC32(r.aggregate_id) + 31 * CRC32(r.aggregate_type) AND b.status = 0
          AND CAST(b.aggregate_id AS BINARY) = CAST(r.aggregate_id AS BINARY)
          AND CAST(b.aggregate_type AS BINARY) = CAST(r.aggregate_type AS BINARY)
          AND (b.:order < r.place OR (b.:order = r.place AND b.id < r.id))
        ORDER BY b.held_key, b.:order, b.id LIMIT 1) IS NULL)
    THEN r.since END), NOW(6)) AS age,
    COALESCE(SUM(r.is_later AND NOT r.has_failed), 0) AS untried, COALESCE(SUM(r.is_later AND r.has_failed), 0) AS backing_off
 FROM (SELECT t.id, t.:order AS place, t.aggregate_type, t.aggregate_id,
              t.next_attempt_at > NOW(6) AS is_later, t.last_error IS NOT NULL OR t.attempt_count > 0 AS has_failed,
              CASE WHEN t.last_error IS NOT NULL OR t.attempt_count > 0 AND t.next_attempt_at > NOW(6)
                   THEN COALESCE(t.processed_at, t.created_at) ELSE COALESCE(t.next_attempt_at, t.created_at) END AS since
       FROM {outbox} t FORCE INDEX (posthaste_ready)
       WHERE t.status = 0 AND t.lane = :lane AND :rows LIMIT :limit) r)
