-- As ids_descending.sql, for the rows after the id $4.
SELECT {arrival:t}, t.number = $3 AS is_edge FROM (
    SELECT *, row_number() OVER (ORDER BY id ROWS UNBOUNDED PRECEDING) AS number
    FROM {outbox} WHERE id > $4 ORDER BY id LIMIT $3
) t WHERE t.number = $3 OR {is_wanted:t}
