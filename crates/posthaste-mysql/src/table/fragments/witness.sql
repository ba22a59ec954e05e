-- What tells the row t from a later row with the same sequence number. A producer may use an id again.
t.seq, t.id, COALESCE(CAST(UNIX_TIMESTAMP(t.created_at) * 1000000 AS SIGNED), 0) AS created
