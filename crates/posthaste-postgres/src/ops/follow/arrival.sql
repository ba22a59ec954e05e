-- The columns that every search returns. $2 is the name of the header with a copy's original position.
{row}.id, {row}.seq, {row}.created_at, CASE WHEN {row}.status = 1 THEN {row}.processed_at END AS published_at,
{row}.headers ->> $2 AS origin
