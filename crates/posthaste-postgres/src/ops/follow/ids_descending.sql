-- Examines the $3 rows before the id $4 in the primary key. It returns the wanted ones, and the last as the edge.
SELECT {arrival:t}, t.number = $3 AS is_edge FROM (
    SELECT *, row_number() OVER (ORDER BY id DESC ROWS UNBOUNDED PRECEDING) AS number
    FROM {outbox} WHERE id < $4 ORDER BY id DESC LIMIT $3
) t WHERE t.number = $3 OR {is_wanted:t}
