-- Locks and deletes the pending messages with the ids $1. ../settle/settle.sql explains the form of the lookup.
WITH moved AS (
    DELETE FROM {outbox} t USING unnest($1) AS wanted(id) WHERE t.id = ANY (ARRAY[wanted.id]) AND t.status = 0
    RETURNING t.*
)
