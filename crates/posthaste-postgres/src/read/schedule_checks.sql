-- Two checks that save many probes: if no row blocks a key, no key is blocked, and if no row is scheduled, none is due.
-- They run only while the index is small, because one that has held many rows may be full of dead entries.
--
-- The order rules out the optional index of keys. It looks as cheap while the table is empty, but has every published row.
is_large AS MATERIALIZED (
    SELECT {index_size:outbox_held_back} NOT BETWEEN 1 AND 65536 AS held_back,
           {index_size:outbox_waiting} NOT BETWEEN 1 AND 65536 AS waiting
), may_block AS MATERIALIZED (
    SELECT (SELECT held_back FROM is_large) OR (
        SELECT b.seq FROM {outbox} b WHERE b.next_attempt_at IS NOT NULL AND b.aggregate_id <> ''
        ORDER BY b.aggregate_type, b.aggregate_id, b.seq LIMIT 1) IS NOT NULL AS blocks
), waiting AS MATERIALIZED (
    SELECT (SELECT waiting FROM is_large) OR EXISTS (
        SELECT FROM {outbox} b WHERE b.status = 0 AND b.next_attempt_at IS NOT NULL) AS exist
)
