-- fetch.sql for an outbox with scheduled rows. It also loads the due rows that the search chose ($5), and returns each
-- key's blocker: its first scheduled row that is neither chosen nor admitted ($10). The search used earlier snapshots,
-- so ordering depends on this statement alone.
--
-- If the search was omitted, $4 has for each scan the time from which it would have started. If a row is due there, the
-- statement reports that and reads nothing else.
--
-- A first pass over the unscheduled rows collects their keys, so that each key takes at most one probe. A probe visits
-- every partition, so if few rows can block, those are read instead and only their keys are probed. Keys that are
-- blocked from their first row on get no payloads. Sets of keys pass through arrays, whose small row estimate
-- guarantees a hashed subplan.
--
-- A due row has two times in columns that it does not need otherwise, so that unscheduled rows do not pay for them:
-- when its retry was due, if it has failed, and when it was first due. Both are bounded, so that no cast can fail.
WITH {schedule_checks:}, missed AS MATERIALIZED (
    SELECT FROM unnest($1, $4) AS s(lane, since) CROSS JOIN LATERAL (
        SELECT FROM {outbox} t
        WHERE t.lane = s.lane AND t.status = 0 AND t.next_attempt_at >= s.since AND t.next_attempt_at <= now()
        LIMIT 1
    ) t
    WHERE s.since IS NOT NULL LIMIT 1
), scan AS MATERIALIZED (
    SELECT * FROM unnest($1, $2, $3, $12) WITH ORDINALITY AS s(lane, after, until, max_rows, ord)
    WHERE NOT EXISTS (SELECT FROM missed)
), due AS MATERIALIZED (
    -- OFFSET 0 keeps the conditions below from making the waiting index a candidate.
    SELECT t.* FROM unnest($5) AS c(id) CROSS JOIN LATERAL (
        SELECT t.*, {row_ctid:t} AS row_ctid, t.xmax AS deleter
        FROM {outbox} t WHERE t.id = c.id OFFSET 0
    ) t
    WHERE t.status = 0 AND t.next_attempt_at <= now()
      -- A row that an open transaction has withdrawn keeps waiting. Its settle would block all other settles.
      AND (t.deleter = '0' OR t.attempts > 0
           OR EXISTS (SELECT FROM {outbox} w WHERE w.id = t.id FOR KEY SHARE SKIP LOCKED))
), page_key AS MATERIALIZED (
    SELECT aggregate_type, aggregate_id, min(seq) AS lowest FROM (
        (SELECT r.* FROM scan s CROSS JOIN LATERAL (
            SELECT t.aggregate_type, t.aggregate_id, t.seq FROM {outbox} t
            WHERE t.lane = s.lane AND t.status = 0 AND t.next_attempt_at IS NULL AND t.seq > s.after AND t.seq <= s.until
            ORDER BY t.seq LIMIT s.max_rows
         ) r LIMIT $13)
        UNION ALL
        SELECT aggregate_type, aggregate_id, seq FROM due
    ) r
    WHERE (SELECT blocks FROM may_block) AND aggregate_id <> '' AND {is_wanted:r}
    GROUP BY aggregate_type, aggregate_id
), blocking AS MATERIALIZED (
    -- The keys of all rows that can block, if there are fewer such rows than keys to probe.
    SELECT array_agg(aggregate_type) AS types, array_agg(aggregate_id) AS ids FROM (
        SELECT aggregate_type, aggregate_id FROM {outbox} WHERE next_attempt_at IS NOT NULL AND aggregate_id <> ''
        ORDER BY aggregate_type, aggregate_id, seq LIMIT (SELECT count(*) FROM page_key)
    ) b
    HAVING count(*) < (SELECT count(*) FROM page_key)
), blocker AS MATERIALIZED (
    SELECT k.*, b.seq FROM page_key k CROSS JOIN LATERAL (
        SELECT b.seq FROM {outbox} b
        WHERE b.aggregate_type = k.aggregate_type AND b.aggregate_id = k.aggregate_id
          AND b.aggregate_id <> '' AND b.next_attempt_at IS NOT NULL AND b.status <> 1 AND b.seq NOT IN (SELECT unnest($10))
        ORDER BY b.seq LIMIT 1
    ) b
    WHERE (SELECT held_back OR NOT EXISTS (SELECT FROM blocking) FROM is_large)
       OR (k.aggregate_type, k.aggregate_id) IN (SELECT unnest(types), unnest(ids) FROM blocking)
), blocked AS MATERIALIZED (
    SELECT array_agg(aggregate_type) AS types, array_agg(aggregate_id) AS ids FROM blocker WHERE seq < lowest
)
{metadata_rows:}
UNION ALL
SELECT 5::smallint, 0, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL FROM missed
UNION ALL
SELECT 6::smallint, 0, seq, NULL, NULL, NULL, aggregate_type, aggregate_id, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL
FROM blocker
UNION ALL
SELECT 1::smallint,
       CASE WHEN last_error IS NOT NULL THEN round(extract(epoch FROM greatest(next_attempt_at, 'epoch')) * 1000000)::bigint END,
       seq, id, lane, event_type, aggregate_type, aggregate_id,
       CASE WHEN octet_length(payload) <= $11 THEN payload END, octet_length(payload), content_type,
       CASE WHEN pg_column_size(headers) > 8 THEN headers::text END, idempotency_key, attempts, created_at,
       CASE WHEN processed_at BETWEEN 'epoch' AND '9999-12-31' THEN round(extract(epoch FROM processed_at) * 1000000)::bigint END,
       row_ctid
FROM due
UNION ALL
{ready_rows:(t.aggregate_type, t.aggregate_id) NOT IN (SELECT unnest(types), unnest(ids) FROM blocked)}
