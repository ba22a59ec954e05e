-- The columns that a list shows, with the id of the earlier row of the same key that blocks this one.
{row}.seq, {row}.id, {row}.status, {row}.event_type, {row}.aggregate_type, {row}.aggregate_id, {row}.attempts, {row}.created_at,
CASE WHEN {row}.status = 0 THEN {row}.next_attempt_at END AS next_attempt_at,
CASE WHEN {row}.status <> 0 THEN {row}.processed_at END AS processed_at, {row}.last_error,
{row}.status = 0 AND coalesce({row}.next_attempt_at > now(), false) AS is_delayed,
CASE WHEN {row}.status = 0 THEN {blocker:{row}} END AS blocked_by
