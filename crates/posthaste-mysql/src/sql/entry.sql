-- The position and primary key of a row, which every index of the read path covers.
CAST(UNIX_TIMESTAMP({row}.created_at) * 1000000 AS SIGNED) AS created, {row}.id, {row}.created_ts
