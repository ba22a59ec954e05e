-- As ids_descending.sql, for the rows before ($5, $4) in the optional time index. -infinity is the index's predicate.
SELECT {arrival:t}, t.number = $3 AS is_edge FROM (
    SELECT *, row_number() OVER (ORDER BY created_at DESC, id DESC ROWS UNBOUNDED PRECEDING) AS number
    FROM {outbox} WHERE (created_at, id) < ($5, $4) AND created_at >= '-infinity' ORDER BY created_at DESC, id DESC LIMIT $3
) t WHERE t.number = $3 OR {is_wanted:t}
