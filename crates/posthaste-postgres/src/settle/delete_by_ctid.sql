-- As mark_by_ctid.sql, but deletes the records.
WITH {fence:}
DELETE FROM {outbox} t
WHERE (SELECT count(*) FROM fence) = cardinality($2) AND {matches_ctids:t}
