-- Pauses a destination, or lets it go on. Answers with all that there are, and whether this one was changed.
WITH changed AS (
    UPDATE {outbox_destination} SET paused_at = CASE WHEN $2 THEN now() END
    WHERE name = $1 AND (paused_at IS NOT NULL) <> $2 RETURNING 1
)
SELECT name, EXISTS (SELECT FROM changed) AS changed FROM {outbox_destination} ORDER BY name
