-- Reads the next records of some lanes in one statement, and so in one snapshot and one round trip. It serves an outbox
-- without scheduled rows. If there may be any, it only reports that, and fetch_due.sql is used instead.
--
-- It scans the ready index lane by lane and streams the rows. The LATERAL subquery in ready_rows.sql has its own LIMIT,
-- so the only possible plan is a nested loop that fetches rows in order until the outer LIMIT stops it. Every examined
-- row is returned and the client counts them, because window functions would take three times as long as the rest of
-- the statement.
--
-- Skipped rows have no payload or headers; omitting their short columns too would cost more than sending them. To bound
-- the result, a payload larger than $11 is replaced by its size, and payloads.sql loads those that fit in the page.
-- octet_length does not fetch a TOASTed value. Values that the client can infer are omitted too: headers of up to 8
-- bytes are empty.
--
-- $1..$3 the scans: lane, after, until. $6 the excluded positions. $7 whether $8 and $9 (types and ids of keys) are the
-- only keys to include, or the keys to exclude. $11 the largest payload to send, $12 the row limit of each scan, $13
-- that of all scans. $4, $5 and $10 are for fetch_due.sql.
WITH {schedule_checks:}, scan AS MATERIALIZED (
    SELECT * FROM unnest($1, $2, $3, $12) WITH ORDINALITY AS s(lane, after, until, max_rows, ord)
    WHERE NOT (SELECT exist OR blocks FROM waiting, may_block)
)
{metadata_rows:}
UNION ALL
{ready_rows:true}
