-- Whether a row is pending, is at one of the ctids $5, and has one of the ascending ids $4. IS TRUE keeps that a hash
-- lookup.
--
-- A ctid does not name a partition, so the range of the ids prunes the others. The range is written with OR, which the
-- primary key cannot serve: with BETWEEN, the planner could choose that index over the TID scan.
{row}.ctid = ANY ($5) AND ({row}.id IN (SELECT unnest($4))) IS TRUE AND {row}.status = 0
  AND ({row}.id >= $4[1] AND {row}.id < $4[cardinality($4)] OR {row}.id = $4[cardinality($4)])
