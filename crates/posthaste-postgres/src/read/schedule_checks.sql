-- Two checks that save many probes: if no row blocks a key, no key is blocked, and if no row is scheduled, none is due.
-- They run only while the index is small, because one that has held many rows may be full of dead entries.
is_large AS MATERIALIZED (
    SELECT {index_size:outbox_held_back} NOT BETWEEN 1 AND 65536 AS held_back,
           {index_size:outbox_waiting} NOT BETWEEN 1 AND 65536 AS waiting
), may_block AS MATERIALIZED (
    SELECT (SELECT held_back FROM is_large) OR EXISTS (
        SELECT FROM {outbox} b WHERE b.next_attempt_at IS NOT NULL AND b.aggregate_id <> '') AS blocks
), waiting AS MATERIALIZED (
    SELECT (SELECT waiting FROM is_large) OR EXISTS (
        SELECT FROM {outbox} b WHERE b.status = 0 AND b.next_attempt_at IS NOT NULL) AS exist
)
