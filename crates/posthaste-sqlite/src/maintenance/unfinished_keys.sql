-- The numbers of those keys in the common table `expired` that a pending or dead message has. Without the index on the
-- keys, each alternative has a partial index, so no published row is read.
SELECT seq FROM expired WHERE idempotency_key IN (
    SELECT idempotency_key FROM main.{outbox}
    WHERE idempotency_key IN (SELECT idempotency_key FROM expired)
      AND (status = 0 AND next_attempt_at IS NULL OR status = 0 AND next_attempt_at > -1e308 OR status = -1)
)
