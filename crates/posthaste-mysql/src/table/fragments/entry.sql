-- The position and primary key of the row t, which every index of the read path covers.
:major AS major, t.id, t.created_ts
