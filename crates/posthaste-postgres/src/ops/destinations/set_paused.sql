-- Pauses ($2) or resumes the destination $1. Returns all destinations, and whether that one changed.
WITH changed AS (
    UPDATE {outbox_destination} SET paused_at = CASE WHEN $2 THEN now() END
    WHERE name = $1 AND (paused_at IS NOT NULL) <> $2 RETURNING 1
)
SELECT name, EXISTS (SELECT FROM changed) AS changed FROM {outbox_destination} ORDER BY name
