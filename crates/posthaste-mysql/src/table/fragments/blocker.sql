-- The id of the earliest scheduled or parked row that has the same key as a row and precedes it, found by one probe of
-- posthaste_held. The hash only narrows the search: keys are compared as bytes, regardless of the columns' collation.
--
-- A subquery in the select list is always executed as written, whereas EXISTS could become a join that starts with the
-- wrong table. MySQL uses the index order only if ORDER BY names all of its columns, and sorts otherwise. The check for
-- any such row at all runs once per statement, and usually finds none.
CASE WHEN (SELECT 1 FROM {outbox} b FORCE INDEX (posthaste_held) WHERE b.held_key >= 0 LIMIT 1)
      AND OCTET_LENGTH({row}.aggregate_id) > 0 THEN (
    SELECT b.id FROM {outbox} b FORCE INDEX (posthaste_held)
    WHERE b.held_key = CRC32({row}.aggregate_id) + 31 * CRC32({row}.aggregate_type)
      AND CAST(b.aggregate_id AS BINARY) = CAST({row}.aggregate_id AS BINARY)
      AND CAST(b.aggregate_type AS BINARY) = CAST({row}.aggregate_type AS BINARY)
      AND (b.:order < {row}.:order OR (b.:order = {row}.:order AND b.id < {row}.id))
    ORDER BY b.held_key, b.:order, b.id LIMIT 1) END
