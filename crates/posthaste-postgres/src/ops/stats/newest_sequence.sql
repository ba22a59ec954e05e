-- The position of the row with the highest id, for roles that cannot read the sequence.
SELECT seq FROM {outbox} ORDER BY id DESC LIMIT 1
