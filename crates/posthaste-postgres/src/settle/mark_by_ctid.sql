-- Marks as processed the records that have not moved since they were read. Finding them by ctid needs no index, and is
-- a quarter cheaper than by id. settle.sql handles the rest.
--
-- A ctid is only a hint: an update moves a row, and another row can reuse its location. Each row found must therefore
-- have one of the batch's ids. Which one does not matter, because all have the same outcome. The fence is all or
-- nothing: if the relay has lost any of the lanes, nothing is written.
--
-- It returns no rows, which is a tenth cheaper. The number of rows written shows whether all were found.
--
-- $1 the relay; $2, $3 lanes and tokens; $4, $5 ids and ctids of the records, in order of id.
WITH {fence:}
UPDATE {outbox} t SET status = 1, next_attempt_at = NULL, processed_at = now()
WHERE (SELECT count(*) FROM fence) = cardinality($2) AND {matches_ctids:t}
