-- Reads the next records of some lanes: one statement, and so one snapshot and one round trip. It is for an outbox in which no row
-- is scheduled. If one may be, this reads nothing but says so, and fetch_due.sql is used instead.
--
-- It walks the ready index lane by lane and streams what it finds: the LATERAL subquery (ready.sql) has a LIMIT of its own, so
-- the only plan is a nested loop that pulls row by row, in order, and the outer LIMIT ends it. Every row that was looked at
-- comes back: the reader counts, so that no window function is needed (they took three times as long as all the rest).
-- Those passed over come without payload and headers; to leave out the short columns too would cost more than to send them.
-- Payloads larger than $11 are left out with their size, so that the answer is bounded; payloads.sql loads those that have
-- room. octet_length does not need those out of line. What can be told from the rest of a row is not sent either;
-- headers of up to 8 bytes are empty.
--
-- $1..$3 the scans: lane, after, until. $6 the excluded positions. $7 whether $8 and $9 (types and ids of keys) are the
-- only ones wanted, or those unwanted. $11 the largest payload to send, $12 the row limit of each scan, $13 that of all scans.
-- $4, $5 and $10 are for fetch_due.sql.
WITH {schedule_checks:}, scan AS MATERIALIZED (
    SELECT * FROM unnest($1, $2, $3, $12) WITH ORDINALITY AS s(lane, after, until, max_rows, ord)
    WHERE NOT (SELECT exist OR blocks FROM waiting, may_block)
)
{metadata_rows:}
UNION ALL
{ready_rows:true}
