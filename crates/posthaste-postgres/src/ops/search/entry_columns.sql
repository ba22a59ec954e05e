-- The columns of a search result.
{info_columns:{row}}, {row}.lane, {row}.idempotency_key,
{row}.status = -1 AND {row}.next_attempt_at IS NOT NULL AND {row}.aggregate_id <> '' AS parks_key
